variable "file" {
  type        = string
  default     = null
  description = "The path of the [`servers.yml`](../../../docs/platforms/image.md#serversyml) that lists the cluster's machines."

  validation {
    condition     = var.file == null || can(file(var.file))
    error_message = "This file does not exist or can't be read."
  }
  validation {
    condition     = (var.file == null) != (var.cluster == null)
    error_message = "Give either file (a servers.yml) or cluster (the same as a value)."
  }
}

variable "cluster" {
  type        = any
  default     = null
  description = "An object with the same keys as `servers.yml`. Set it instead of `file`. Its type is `any`, so that the module can report unknown keys."
}

variable "server_token" {
  type        = string
  sensitive   = true
  description = "The token with which servers join the cluster, from `swarmer token new`. Instead of the token, you can give the place from which each node reads it: `ssm:NAME`, `secretsmanager:NAME`, `guestinfo:KEY` or `file:/path`."
}

variable "worker_token" {
  type        = string
  default     = ""
  sensitive   = true
  description = "The token with which workers join the cluster, from `swarmer token derive worker`. It is required if the cluster has workers. Like `server_token`, it can name the place from which each node reads the token."
}

variable "join" {
  type        = list(string)
  default     = null
  description = "The [places where nodes look for servers](../../../docs/reference/configuration.md#finding-the-servers). The default is `join` from `servers.yml`, or else the servers' static addresses."

  validation {
    condition     = var.join == null || try(length(var.join) > 0, false)
    error_message = "An empty list finds no servers; leave it out to use the servers' addresses."
  }
}

variable "settings" {
  type        = any
  default     = {}
  description = "Additional sections for every node's configuration file, `swarmer.yaml`. The allowed sections are `dns`, `docker`, `registry`, `log`, `meta`, `listen` and `timing`."

  validation {
    condition     = can(keys(var.settings)) && length(setsubtract(try(keys(var.settings), []), ["dns", "docker", "registry", "log", "meta", "listen", "timing"])) == 0
    error_message = "Allowed are dns, docker, registry, log, meta, listen and timing; put other sections under agent in servers.yml."
  }
}

variable "server_settings" {
  type        = any
  default     = {}
  description = "Additional sections for the configuration file of servers only. A section here replaces the section of the same name in `settings`, or under `agent` in `servers.yml`."

  validation {
    condition     = can(keys(var.server_settings)) && length(setsubtract(try(keys(var.server_settings), []), ["dns", "docker", "registry", "log", "meta", "listen", "timing"])) == 0
    error_message = "Allowed are dns, docker, registry, log, meta, listen and timing; put other sections under agent in servers.yml."
  }
}

variable "user_data_limit" {
  type        = number
  default     = 16384
  description = "The maximum size of a machine's compressed user data, in bytes. The plan fails if the user data is larger. The default is the limit of EC2, 16 KiB."

  validation {
    condition     = var.user_data_limit >= 1024
    error_message = "A node's configuration alone needs more than 1 KiB."
  }
}
