variable "file" {
  type        = string
  default     = null
  description = "The path of the [`servers.yml`](../../docs/platforms/image.md#serversyml) that lists the cluster's machines. Its `admin_network` becomes the VPC's address range. For each server, the module uses `name` and `disk`. For workers, it uses only their number and the largest `disk`. **A change can delete servers:** a server that you remove from the file is deleted with its disk, and another `stack` or `dc` replaces the whole cluster."
}

variable "cluster" {
  type        = any
  default     = null
  description = "An object with the same keys as `servers.yml`. Set it instead of `file`. **A change can delete servers**, in the same way as a change of `file`."
}

variable "server_token" {
  type        = string
  sensitive   = true
  description = "The token with which servers join the cluster, from `swarmer token new`. The module stores it in Parameter Store, and creates a KMS key with which the servers decrypt it. To keep it out of Terraform's state too, [store it yourself](../../docs/platforms/aws.md#protect-the-token), and set this variable to `ssm:NAME` (a SecureString parameter with a customer managed key) or `secretsmanager:NAME`."
}

variable "worker_token" {
  type        = string
  default     = ""
  sensitive   = true
  description = "The token with which workers join the cluster, from `swarmer token derive worker`. It is required if the cluster has workers. Like `server_token`, it can be `ssm:NAME` or `secretsmanager:NAME`."
}

variable "settings" {
  type        = any
  default     = {}
  description = "Additional sections for every node's configuration file, `swarmer.yaml`. The allowed sections are `dns`, `docker`, `registry`, `log`, `meta`, `listen` and `timing`. If you change a port here, the security groups change to match."
}

variable "zones" {
  type        = list(string)
  default     = null
  description = "One to three availability zones, such as `[\"eu-central-1a\", \"eu-central-1b\", \"eu-central-1c\"]`. The servers are assigned to them in the order of `servers.yml`. The default is the first three zones of the region. Set the zones for a production cluster, because the default can change when AWS adds a zone. **A change can delete servers:** the servers in a zone that you remove lose their subnet."

  validation {
    condition     = var.zones == null || try(length(var.zones) >= 1 && length(var.zones) <= 3 && length(distinct(var.zones)) == length(var.zones), false)
    error_message = "Name one to three zones, each once; three survive the loss of one."
  }
}

variable "vpc" {
  type = object({
    id                  = string
    subnet_ids          = list(string)
    public_subnet_ids   = optional(list(string), [])
    balancer_subnet_ids = optional(list(string), [])
  })
  default     = null
  description = "An existing VPC to use instead of creating one. `subnet_ids` lists one subnet for nodes in each zone, from which the AWS APIs must be reachable through NAT or VPC endpoints. A WireGuard bastion and the `web` load balancer need `public_subnet_ids`. The internal load balancer needs subnets of its own in `balancer_subnet_ids`. **A change can delete servers**, because instances cannot move to another VPC."

  validation {
    condition     = var.vpc == null || try(length(var.vpc.subnet_ids) >= 1 && length(distinct(var.vpc.subnet_ids)) == length(var.vpc.subnet_ids), false)
    error_message = "vpc.subnet_ids: name at least one subnet, best one in each of three zones, each once."
  }
}

variable "nat" {
  type        = string
  default     = "one"
  description = "How nodes in a new VPC reach the internet, to pull images and call the AWS APIs. `one` creates a single NAT gateway. `per_zone` creates one in each zone, so that the loss of a zone does not affect the others. `none` creates no gateway."

  validation {
    condition     = contains(["one", "per_zone", "none"], var.nat)
    error_message = "It is one, per_zone or none."
  }
}

variable "operator_cidrs" {
  type        = list(string)
  default     = []
  description = "The networks from which operators manage the cluster. These networks can reach the nodes' ports for login, the HTTPS API, the Docker Engine, DNS and the registry."

  validation {
    condition     = alltrue([for one in var.operator_cidrs : can(cidrnetmask(one)) && !endswith(one, "/0")])
    error_message = "Each is a network like 10.8.0.0/24, and not the whole internet: use a bastion or a VPN."
  }
}

variable "client_cidrs" {
  type        = list(string)
  default     = []
  description = "The networks of machines outside the cluster that may use the cluster's DNS and image registry."

  validation {
    condition     = alltrue([for one in var.client_cidrs : can(cidrnetmask(one)) && !endswith(one, "/0")])
    error_message = "Each is a network like 10.0.0.0/16, and not the whole internet."
  }
}

variable "published" {
  type = list(object({
    protocol = optional(string, "tcp")
    from     = number
    to       = number
  }))
  default     = []
  description = "The ranges of published container ports to open for other nodes, the bastion, `operator_cidrs` and `client_cidrs`. Docker Swarm assigns ports from 30000 to 32767, and `docker run -P` assigns ports from 32768 to 60999."

  validation {
    condition     = alltrue([for one in var.published : contains(["tcp", "udp"], one.protocol) && one.from >= 1 && one.to >= one.from && one.to <= 65535])
    error_message = "Each has a protocol (tcp or udp) and ports from 1 to 65535, the last one not before the first."
  }
}

variable "egress" {
  type = list(object({
    protocol = string
    port     = number
    cidrs    = list(string)
  }))
  default     = [{ protocol = "tcp", port = 443, cidrs = ["0.0.0.0/0"] }]
  description = "The destinations outside the cluster to which nodes may connect. The default allows HTTPS, which nodes need to call the AWS APIs and to pull images."

  validation {
    condition     = alltrue([for one in var.egress : contains(["tcp", "udp"], one.protocol) && one.port >= 1 && one.port <= 65535 && alltrue([for cidr in one.cidrs : can(cidrnetmask(cidr))])])
    error_message = "Each has a protocol (tcp or udp), a port from 1 to 65535, and networks like 0.0.0.0/0."
  }
}

variable "ami" {
  type = object({
    id     = optional(string)
    name   = optional(string, "swarmer-*")
    owners = optional(list(string), ["self"])
  })
  default     = {}
  description = "The AMI that nodes boot. Set `id` to choose one. Otherwise, the module uses the newest AMI of `owners` that matches `name` and the servers' CPU. Swarmer's AMIs are named `swarmer-VERSION-TIME` and `swarmer-VERSION-arm64-TIME`. A new AMI does not replace running machines."

  validation {
    condition     = var.ami.id == null || can(regex("^ami-[0-9a-f]+$", var.ami.id))
    error_message = "ami.id: an image's id looks like ami-0123456789abcdef0."
  }
}

variable "instance_type" {
  type = object({
    server = optional(string, "t3.small")
    worker = optional(string, "t3.medium")
  })
  default     = {}
  description = "The EC2 instance types of servers and workers. Both must have the AMI's CPU, which is x86-64 or, for Graviton types such as `t4g.small`, ARM64."

  validation {
    condition     = alltrue([for one in [var.instance_type.server, var.instance_type.worker] : can(regex("^[a-z0-9-]+\\.[a-z0-9-]+$", one))])
    error_message = "A type looks like t3.small."
  }
}

variable "data_volume" {
  type = object({
    type       = optional(string, "gp3")
    iops       = optional(number, 3000)
    throughput = optional(number, 125)
  })
  default     = {}
  description = "The EBS volume type and performance of the nodes' data disks. Latency matters, because a server syncs every write to disk. The disks' size is the key `disk` in `servers.yml`."

  validation {
    condition     = contains(["gp3", "io1", "io2"], var.data_volume.type)
    error_message = "data_volume.type: gp3, io1 or io2; the latency of others varies too much."
  }
  validation {
    condition     = var.data_volume.iops >= (var.data_volume.type == "gp3" ? 3000 : 100)
    error_message = "data_volume.iops: gp3 has 3000 at the least, io1 and io2 100."
  }
}

variable "kms_key_arn" {
  type        = string
  default     = null
  description = "The ARN of your own KMS key for disks and buckets. The key's policy must let the service-linked role of Auto Scaling use it. By default, keys that AWS manages are used."

  validation {
    condition     = var.kms_key_arn == null || can(regex("^arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:key/\\S+$", var.kms_key_arn))
    error_message = "A key's ARN looks like arn:aws:kms:eu-central-1:123456789012:key/…; an alias does not work in IAM policies."
  }
}

variable "workers" {
  type = object({
    min = number
    max = number
  })
  default     = null
  description = "The minimum and maximum size of the workers' Auto Scaling group. By default, both are the number of workers in `servers.yml`. Each worker takes its instance's host name as its node name."

  validation {
    condition     = var.workers == null || try(var.workers.min >= 0 && var.workers.max >= var.workers.min, false)
    error_message = "workers.min is at least 0, workers.max at least that."
  }
}

variable "leave_timeout" {
  type        = number
  default     = 300
  description = "How many seconds Auto Scaling waits for the agent of a terminating machine to respond. The machine is terminated as soon as its node has left the cluster. The value applies only to new Auto Scaling groups: [change existing groups with the AWS CLI](../../docs/platforms/aws.md#replace-machines)."

  validation {
    condition     = var.leave_timeout >= 30 && var.leave_timeout <= 7200
    error_message = "30 to 7200 seconds."
  }
}

variable "bastion" {
  type = object({
    kind          = string
    instance_type = optional(string, "t3.micro")
    cidrs         = optional(list(string), [])
    network       = optional(string, "10.99.0.0/24")
    ami_id        = optional(string)
    peers = optional(map(object({
      public_key = string
      address    = string
    })), {})
  })
  default     = { kind = "none" }
  description = "A bastion host through which operators reach the nodes. With `kind` set to `ssm`, you connect through Session Manager, and no port is open. With `wireguard`, the bastion accepts WireGuard on UDP port 51820 from the networks in `cidrs`. Each entry of `peers` needs its own address in `network`, whose first address belongs to the bastion. Changing `peers` replaces the bastion and its WireGuard key."

  validation {
    condition     = contains(["none", "ssm", "wireguard"], var.bastion.kind)
    error_message = "bastion.kind: none, ssm or wireguard."
  }
  validation {
    condition     = var.bastion.kind != "wireguard" || (length(var.bastion.cidrs) > 0 && length(var.bastion.peers) > 0)
    error_message = "A bastion with WireGuard needs cidrs (from where its port is reached; [\"0.0.0.0/0\"] if you don't know) and peers."
  }
  validation {
    condition     = alltrue([for peer in values(var.bastion.peers) : can(regex("^[A-Za-z0-9+/]{43}=$", peer.public_key))])
    error_message = "bastion.peers: a public key is what `wg pubkey` prints, 44 letters of base64."
  }
  validation {
    condition = (
      length(distinct(values(var.bastion.peers)[*].address)) == length(var.bastion.peers) &&
      alltrue([for peer in values(var.bastion.peers) : try(cidrhost("${peer.address}/${split("/", var.bastion.network)[1]}", 0) == cidrhost(var.bastion.network, 0) && peer.address != cidrhost(var.bastion.network, 1), false)])
    )
    error_message = "bastion.peers: each needs its own address in bastion.network; the first one there is the bastion's."
  }
}

variable "balancer" {
  type        = bool
  default     = false
  description = "Whether to create an internal network load balancer in front of the servers. It provides fixed addresses for DNS, joins, the HTTPS API and the registry."
}

variable "web" {
  type = object({
    cidrs      = optional(list(string), ["0.0.0.0/0"])
    http_cidrs = optional(list(string))
    workers    = optional(bool, false)
  })
  default     = null
  description = "Creates a public network load balancer for ports 80 and 443 in front of the servers. `{}` enables it with the defaults. The nodes answer on these ports after you have run `swarmer proxy on`. `workers = true` also sends requests to the workers. `cidrs` lists the networks that may connect, and `http_cidrs` overrides that list for port 80. If you restrict `cidrs`, set `http_cidrs` to `[\"0.0.0.0/0\"]`, because Let's Encrypt validates from unpublished addresses."

  validation {
    condition     = try(length(var.web.cidrs) > 0 && alltrue([for cidr in var.web.cidrs : can(cidrhost(cidr, 0)) && !strcontains(cidr, ":")]), var.web == null)
    error_message = "web.cidrs: IPv4 networks, at least one, as in [\"0.0.0.0/0\"]."
  }
  validation {
    condition     = try(var.web.http_cidrs, null) == null || try(length(var.web.http_cidrs) > 0 && alltrue([for cidr in var.web.http_cidrs : can(cidrhost(cidr, 0)) && !strcontains(cidr, ":")]), false)
    error_message = "web.http_cidrs: IPv4 networks, at least one, as in [\"0.0.0.0/0\"]."
  }
}

variable "dns_forwarding" {
  type        = bool
  default     = false
  description = "Whether Route 53 Resolver forwards the VPC's DNS queries for the cluster's domain, `DC.STACK`, to the cluster. It requires `balancer = true`."

  validation {
    condition     = !var.dns_forwarding || var.balancer
    error_message = "dns_forwarding needs balancer = true: the servers' own addresses change when they are replaced."
  }
}

variable "registry_bucket" {
  type        = bool
  default     = true
  description = "Whether to create an S3 bucket in which the registry keeps a replica of its images. The images in the bucket survive the loss of the whole cluster."
}

variable "snapshot_bucket" {
  type        = bool
  default     = true
  description = "Whether to create an S3 bucket in which you can store the files from `swarmer snapshot save`. Nodes have no access to this bucket."
}

variable "empty_buckets" {
  type        = bool
  default     = false
  description = "Whether `terraform destroy` may delete S3 buckets that still contain objects."
}

variable "tags" {
  type        = map(string)
  default     = {}
  description = "Additional AWS tags for the resources that the module creates."

  validation {
    condition     = length(setintersection(keys(var.tags), ["Name", "swarmer", "swarmer-cluster", "swarmer-role"])) == 0
    error_message = "Name, swarmer, swarmer-cluster and swarmer-role are set by this module: nodes find servers by them."
  }
}
