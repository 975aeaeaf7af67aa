variable "file" {
  type        = string
  default     = null
  description = "The path of the [`servers.yml`](../../docs/platforms/image.md#serversyml) that lists the cluster's machines. A machine with an `ip` gets that static address. A machine without an `ip` uses DHCP, in which case you must set `join` or `discovery`."
}

variable "cluster" {
  type        = any
  default     = null
  description = "An object with the same keys as `servers.yml`. Set it instead of `file`."
}

variable "server_token" {
  type        = string
  sensitive   = true
  description = "The token with which servers join the cluster, from `swarmer token new`."
}

variable "worker_token" {
  type        = string
  default     = ""
  sensitive   = true
  description = "The token with which workers join the cluster, from `swarmer token derive worker`. It is required if the cluster has workers."
}

variable "token_in_guestinfo" {
  type        = bool
  default     = true
  description = "Whether to pass the join token in the VM setting `guestinfo.swarmer.token`, which the node erases after reading it. If false, the token stays in the VM's user data."
}

variable "join" {
  type        = list(string)
  default     = null
  description = "The [places where nodes look for servers](../../docs/reference/configuration.md#finding-the-servers). If this variable is not set, nodes use `discovery`. Without `discovery`, they use `join` from `servers.yml`, or else the servers' static addresses."
}

variable "discovery" {
  type = object({
    host       = string
    thumbprint = optional(string)
    ca_file    = optional(string)
  })
  default     = null
  description = "Lets nodes find each other by asking the vCenter at `host` for the machines with the cluster's tag. Use it if the servers have no static `ip`. Nodes verify vCenter's certificate by its `thumbprint`, or with the CA in `ca_file`, which is a path on the node."

  validation {
    condition     = var.discovery == null || try((var.discovery.thumbprint == null) || (var.discovery.ca_file == null), false)
    error_message = "discovery: thumbprint or ca_file, not both."
  }
  validation {
    condition     = var.discovery == null || (nonsensitive(var.discovery_user != "") && nonsensitive(var.discovery_password != ""))
    error_message = "discovery needs discovery_user and discovery_password: of a user who may only read machines and tags."
  }
}

variable "discovery_user" {
  type        = string
  default     = ""
  sensitive   = true
  description = "The vCenter user with which nodes log in for `discovery`. Nodes get the user name and the password through guestinfo, and not in their user data."
}

variable "discovery_password" {
  type        = string
  default     = ""
  sensitive   = true
  description = "The password of `discovery_user`."
}

variable "settings" {
  type        = any
  default     = {}
  description = "Additional sections for every node's configuration file, `swarmer.yaml`. The allowed sections are `dns`, `docker`, `registry`, `log`, `meta`, `listen` and `timing`."
}

variable "datacenter" {
  type        = string
  description = "The name of the vSphere datacenter."
}

variable "compute_cluster" {
  type        = string
  description = "The name of the vSphere cluster on whose ESXi hosts the machines run."
}

variable "datastore" {
  type        = string
  description = "The name of the datastore for the machines' disks."
}

variable "networks" {
  type        = list(string)
  description = "The names of the vSphere networks to which each machine is connected. The first network is `eth0`, the second `eth1`, and the third `eth2`. With more networks the order changes, and the module warns. The key `interface` in `servers.yml` selects the interface on which nodes talk to each other."

  validation {
    condition     = length(var.networks) >= 1 && length(var.networks) <= 10
    error_message = "A machine has one to ten networks."
  }
}

variable "template" {
  type        = string
  default     = null
  description = "The name of the [template](../../docs/platforms/vsphere.md#1-create-the-template) from which machines are cloned. Set either this variable or `iso`. A new template does not replace running machines."

  validation {
    condition     = (var.template == null) != (var.iso == null)
    error_message = "Give either template or iso."
  }
}

variable "iso" {
  type = object({
    path      = string
    datastore = optional(string)
    uploads   = optional(map(string), {})
  })
  default     = null
  description = "Boots the machines from the Swarmer ISO instead of cloning a template. `path` is the ISO's path on `datastore`, which defaults to the machines' datastore. `uploads` maps datastore paths to local files, which Terraform uploads once. Keep an entry in `uploads` for as long as any machine boots from that file."

  validation {
    condition     = var.iso == null || try(endswith(var.iso.path, ".iso") && !startswith(var.iso.path, "/"), false)
    error_message = "iso.path: a path on the datastore without a slash before it, as in swarmer/swarmer-0.2.0.iso."
  }
  validation {
    condition     = alltrue([for file in values(try(var.iso.uploads, {})) : fileexists(file)])
    error_message = "iso.uploads: there is no such file; `make iso` makes one."
  }
}

variable "guest_id" {
  type        = string
  default     = "debian11_64Guest"
  description = "The vSphere guest OS identifier of machines that boot the ISO."
}

variable "folder" {
  type        = string
  default     = null
  description = "The VM folder that the module creates for the machines, relative to the datacenter's `vm` folder. The default name is `STACK-DC`, such as `shop-prod`."
}

variable "resource_pool" {
  type        = string
  default     = null
  description = "An existing resource pool for the machines. By default, the module creates a pool named `STACK-DC`, such as `shop-prod`."
}

variable "tag_category" {
  type = object({
    name   = optional(string, "swarmer")
    create = optional(bool, true)
  })
  default     = {}
  description = "The category of the vSphere tag `STACK-DC`, which the module puts on every machine. Set `create = false` if the category exists, for example for a second cluster in the same vCenter. If you use `discovery`, do not change the category of a running cluster, because existing machines keep their old tag."
}

variable "anti_affinity" {
  type        = bool
  default     = true
  description = "Whether to create a DRS rule that keeps the servers on different ESXi hosts."
}

variable "anti_affinity_mandatory" {
  type        = bool
  default     = false
  description = "Whether the DRS rule of `anti_affinity` is mandatory. If true, a server stays powered off when it would have to share an ESXi host with another server."
}

variable "wait_for_address" {
  type        = number
  default     = 5
  description = "How many minutes Terraform waits for VMware Tools to report each machine's IP address. With 0, Terraform does not wait."

  validation {
    condition     = var.wait_for_address >= 0 && floor(var.wait_for_address) == var.wait_for_address
    error_message = "Whole minutes, or 0."
  }
}

variable "extra_config" {
  type        = map(string)
  default     = {}
  description = "Additional advanced settings (`extraConfig`) for every virtual machine."

  validation {
    condition     = length([for key in keys(var.extra_config) : key if startswith(key, "guestinfo.userdata") || startswith(key, "guestinfo.metadata")]) == 0
    error_message = "guestinfo.userdata and guestinfo.metadata are set by this module."
  }
}
