# Each server has its own autoscaling group with one machine in one zone, so its replacement gets its name and its
# zone. Workers have one group over all zones.
#
# A new image or new user-data makes a new version of the launch template. It replaces no machine; the next one that
# starts uses it.

locals {
  # Nodes search for the tag `swarmer`, which only servers have: a worker that still waits for its token would look like
  # an unreachable server.
  tags = {
    server = { swarmer = local.name, "swarmer-cluster" = local.name, "swarmer-role" = "server" }
    worker = { "swarmer-cluster" = local.name, "swarmer-role" = "worker" }
  }

  # A group's name has room for all names, a template's only for 125 letters.
  template_names = { for name in toset(concat(keys(local.servers), ["workers"])) : name =>
    length("${local.name}-${name}") <= 125 ? "${local.name}-${name}" : "${trim(substr(local.name, 0, 52), "-")}-${local.hash}-${name}"
  }

  leaves_within = "${ceil(var.leave_timeout / 60) + 10}m"

  launch = merge(
    { for name, server in local.servers : name => {
      role      = "server"
      type      = var.instance_type.server
      disk      = server.disk
      user_data = module.cluster.user_data_base64gzip[name]
    } },
    local.some_work ? { "" = {
      role      = "worker"
      type      = var.instance_type.worker
      disk      = max(20, local.in_list[*].disk...)
      user_data = module.cluster.any_worker_user_data_base64gzip
    } } : {},
  )
}

# A terminating machine completes its lifecycle action at AWS's API, so its network must be destroyed after it.
resource "terraform_data" "way_out" {
  input = local.name

  depends_on = [
    aws_iam_role_policy.node, aws_ssm_parameter.server_token,
    aws_route.nodes, aws_route_table_association.nodes, aws_route.public, aws_route_table_association.public,
    aws_security_group_rule.among_nodes, aws_security_group_rule.to_nodes, aws_security_group_rule.out,
  ]
}

resource "aws_launch_template" "node" {
  for_each               = nonsensitive({ for name, launch in local.launch : name => "" })
  name                   = local.template_names[each.key == "" ? "workers" : each.key]
  description            = each.key == "" ? "Workers of ${local.name}" : "The server ${each.key} of ${local.name}"
  update_default_version = true
  image_id               = local.ami_id
  instance_type          = local.launch[each.key].type
  user_data              = local.launch[each.key].user_data
  vpc_security_group_ids = [aws_security_group.nodes.id]
  tags                   = var.tags

  iam_instance_profile {
    arn = aws_iam_instance_profile.node[local.launch[each.key].role].arn
  }

  # IMDSv2 only, and only from the host: a container on Docker's bridge is one hop further.
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  block_device_mappings {
    device_name = "/dev/xvda"
    ebs {
      volume_type           = "gp3"
      volume_size           = 8
      encrypted             = true
      kms_key_id            = var.kms_key_arn
      delete_on_termination = true
    }
  }

  # Blank: the node formats it at its first boot.
  block_device_mappings {
    device_name = "/dev/xvdb"
    ebs {
      volume_type           = var.data_volume.type
      volume_size           = local.launch[each.key].disk
      iops                  = var.data_volume.iops
      throughput            = var.data_volume.type == "gp3" ? var.data_volume.throughput : null
      encrypted             = true
      kms_key_id            = var.kms_key_arn
      delete_on_termination = true
    }
  }

  dynamic "tag_specifications" {
    for_each = ["instance", "volume"]
    content {
      resource_type = tag_specifications.value
      tags          = merge(var.tags, local.tags[local.launch[each.key].role], { Name = each.key == "" ? "${local.name}-worker" : "${local.name}-${each.key}" })
    }
  }

  lifecycle {
    precondition {
      condition     = local.instance_cpu[each.key == "" ? "worker" : "server"] == local.ami_cpu
      error_message = "The instance type ${var.instance_type[each.key == "" ? "worker" : "server"]} cannot boot the AMI ${local.ami_id}, which is for ${local.ami_cpu}. Change instance_type, or upload the disk for the other CPU. Servers and workers use the same AMI."
    }
  }
}

resource "aws_autoscaling_group" "server" {
  for_each            = local.servers
  name                = "${local.name}-${each.key}"
  min_size            = 1
  max_size            = 1
  desired_capacity    = 1
  vpc_zone_identifier = [local.subnet_ids[each.value.number % length(local.subnet_ids)]]
  health_check_type   = "EC2"
  target_group_arns   = concat([for group in aws_lb_target_group.port : group.arn], [for group in aws_lb_target_group.web : group.arn])

  launch_template {
    id      = aws_launch_template.node[each.key].id
    version = aws_launch_template.node[each.key].latest_version
  }

  # Defined in the group, so that nodes also leave the cluster when the group is deleted: a hook with a resource of its
  # own would be deleted first.
  initial_lifecycle_hook {
    # The agents complete the hook of this name.
    name                 = "swarmer-leave"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    heartbeat_timeout    = var.leave_timeout
    default_result       = "CONTINUE"
  }

  dynamic "tag" {
    for_each = merge(var.tags, local.tags.server, { Name = "${local.name}-${each.key}" })
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = true
    }
  }

  timeouts {
    delete = local.leaves_within
  }

  lifecycle {
    # A shorter list assigns the zones differently, and a changed zone would replace machines at once. A machine that is
    # replaced later gets the new zone. Another hook would be another group, without the machine and its disk: a running
    # group keeps its own (docs/platforms/aws.md changes it in place).
    ignore_changes = [vpc_zone_identifier, initial_lifecycle_hook]
  }

  depends_on = [terraform_data.way_out]
}

resource "aws_autoscaling_group" "workers" {
  count               = local.some_work ? 1 : 0
  name                = "${local.name}-workers"
  min_size            = local.workers.min
  max_size            = local.workers.max
  desired_capacity    = local.workers.min
  vpc_zone_identifier = local.subnet_ids
  health_check_type   = "EC2"
  target_group_arns   = try(var.web.workers, false) ? [for group in aws_lb_target_group.web : group.arn] : null

  launch_template {
    id      = aws_launch_template.node[""].id
    version = aws_launch_template.node[""].latest_version
  }

  initial_lifecycle_hook {
    # The agents complete the hook of this name.
    name                 = "swarmer-leave"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    heartbeat_timeout    = var.leave_timeout
    default_result       = "CONTINUE"
  }

  dynamic "tag" {
    for_each = merge(var.tags, local.tags.worker, { Name = "${local.name}-worker" })
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = true
    }
  }

  lifecycle {
    # You or your scaling policy may change the capacity between min and max. Another hook would be another group.
    ignore_changes = [desired_capacity, initial_lifecycle_hook]
    precondition {
      condition     = !contains(keys(local.servers), "workers")
      error_message = "No server can be named workers: the workers' autoscaling group has this name."
    }
  }

  timeouts {
    delete = local.leaves_within
  }

  depends_on = [terraform_data.way_out]
}
