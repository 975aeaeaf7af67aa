data "aws_region" "here" {}
data "aws_partition" "here" {}
data "aws_caller_identity" "here" {}

locals {
  region    = data.aws_region.here.id
  partition = data.aws_partition.here.partition
  account   = data.aws_caller_identity.here.account_id

  name      = "${module.cluster.stack}-${module.cluster.dc}"
  machines  = module.cluster.machines
  servers   = { for name, machine in local.machines : name => machine if machine.role == "server" }
  in_list   = [for machine in local.machines : machine if machine.role == "worker"]
  workers   = var.workers != null ? var.workers : { min = length(local.in_list), max = length(local.in_list) }
  some_work = local.workers.max > 0

  # The module `cluster` refuses a section that is in both places.
  settings = merge(try(merge(local.list.agent), {}), var.settings)

  # All servers share one bucket. Its own rule encrypts the images.
  own_storage = try(local.settings.registry.storage, null) != null
  s3_settings = {
    registry = merge(try(local.settings.registry, {}), { storage = { s3 = { bucket = local.names["bucket-registry"], region = local.region } } })
  }
  server_settings = { for key, value in local.s3_settings : key => value if var.registry_bucket && !local.own_storage }

  # The ports of docs/reference/configuration.md, with the changes in `agent` and `settings`.
  ports = {
    rpc      = try(local.settings.listen.rpc, 8300)
    https    = try(local.settings.listen.https, 8501)
    registry = try(local.settings.listen.registry, 5000)
    docker   = try(local.settings.listen.docker, 2376)
    dns      = try(local.settings.dns.port, 53)
    overlay  = try(local.settings.docker.data_port, 4789)
  }
  with_docker = try(local.settings.docker.enabled, true)
}

module "cluster" {
  source = "../modules/cluster"

  file            = var.file
  cluster         = var.cluster
  server_token    = local.server_token
  worker_token    = var.worker_token
  join            = local.has_own_join ? null : [local.own_join]
  settings        = var.settings
  server_settings = local.server_settings
}

locals {
  # The module's inputs can't depend on its outputs.
  list         = var.file == null ? var.cluster : try(yamldecode(file(var.file)), null)
  tag_of_list  = "${try(lower(local.list.stack), "unknown")}-${try(lower(local.list.dc), "unknown")}"
  has_own_join = try(length(local.list.join) > 0, false)
  own_join     = "provider=aws tag_key=swarmer tag_value=${local.tag_of_list} region=${local.region}"
}

data "aws_ec2_instance_type" "node" {
  for_each      = toset(local.some_work ? ["server", "worker"] : ["server"])
  instance_type = var.instance_type[each.key]
}

# Unlike aws_ami, this does not fail if ami.id has another owner or was deregistered.
data "aws_ami_ids" "by_cpu" {
  for_each = toset(["x86_64", "arm64"])
  owners   = var.ami.owners

  filter {
    name   = var.ami.id == null ? "name" : "image-id"
    values = [coalesce(var.ami.id, var.ami.name)]
  }
  filter {
    name   = "architecture"
    values = [each.key]
  }
}

locals {
  instance_cpu = { for role, type in data.aws_ec2_instance_type.node : role => contains(type.supported_architectures, "arm64") ? "arm64" : "x86_64" }
  ami_cpus     = [for cpu, found in data.aws_ami_ids.by_cpu : cpu if length(found.ids) > 0]
  # If there are AMIs for both CPUs, the servers' instance type decides.
  ami_cpu = length(local.ami_cpus) == 1 ? local.ami_cpus[0] : local.instance_cpu.server
}

data "aws_ami" "node" {
  count       = var.ami.id == null ? 1 : 0
  most_recent = true
  owners      = var.ami.owners

  filter {
    name   = "name"
    values = [var.ami.name]
  }
  filter {
    name   = "state"
    values = ["available"]
  }
  filter {
    name   = "architecture"
    values = [local.ami_cpu]
  }
}

locals {
  ami_id = var.ami.id != null ? var.ami.id : data.aws_ami.node[0].id
}
