# The names of a cluster's resources on AWS. Those that AWS takes must stay as they are: another name is another
# resource, and another security group cuts off all running nodes.

# Each test file has these mocks, because `tofu init` fails at a mock with `source`.
mock_provider "aws" {
  mock_data "aws_availability_zones" {
    defaults = { names = ["eu-central-1a", "eu-central-1b", "eu-central-1c", "eu-central-1d"] }
  }
  mock_data "aws_region" {
    defaults = { id = "eu-central-1" }
  }
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
  mock_data "aws_caller_identity" {
    defaults = { account_id = "123456789012" }
  }
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_ami" {
    defaults = { id = "ami-0123456789abcdef0" }
  }
  mock_data "aws_ssm_parameter" {
    defaults = { value = "ami-0123456789abcdef1" }
  }
}

variables {
  server_token   = "swarmer-server-0000000000000000000000000000000000000000"
  worker_token   = "swarmer-worker-0000000000000000000000000000000000000000"
  bastion        = { kind = "ssm" }
  balancer       = true
  dns_forwarding = true
  cluster        = { stack = "shop", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }, { name = "w", role = "worker" }] }
}

run "ordinary" {
  command = plan
  assert {
    condition = jsonencode(local.names) == jsonencode({
      group-nodes       = "shop-prod-nodes"
      group-resolver    = "shop-prod-resolver"
      group-bastion     = "shop-prod-bastion"
      role-server       = "shop-prod-server"
      role-worker       = "shop-prod-worker"
      role-bastion      = "shop-prod-bastion"
      bucket-registry   = "shop-prod-registry-123456789012"
      bucket-snapshots  = "shop-prod-snapshots-123456789012"
      balancer-servers  = "shop-prod-servers"
      balancer-rpc      = "shop-prod-rpc"
      balancer-https    = "shop-prod-https"
      balancer-registry = "shop-prod-registry"
      balancer-dns      = "shop-prod-dns"
      balancer-web      = "shop-prod-web"
      balancer-80       = "shop-prod-80"
      balancer-443      = "shop-prod-443"
      resolver          = "shop-prod"
    })
    error_message = "These are the names of running clusters."
  }
  assert {
    condition     = aws_launch_template.node["a"].name == "shop-prod-a" && aws_launch_template.node[""].name == "shop-prod-workers"
    error_message = "These are the names of running clusters."
  }
}

# The provider checks each name, too.
run "beginnings_that_only_some_services_refuse" {
  command = plan
  variables {
    cluster = { stack = "sg", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_security_group.nodes.name == "swarmer-sg-prod-nodes" && aws_security_group.bastion[0].name == "swarmer-sg-prod-bastion"
    error_message = "A security group's name can't begin with sg-."
  }
  assert {
    condition     = aws_iam_role.node["server"].name == "sg-prod-server" && aws_lb.servers[0].name == "sg-prod-servers"
    error_message = "Other names can."
  }
}

run "a_load_balancer_can_t_be_internal_something" {
  command = plan
  variables {
    cluster = { stack = "internal", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_lb.servers[0].name == "swarmer-internal-prod-servers" && aws_security_group.nodes.name == "internal-prod-nodes"
    error_message = "Only the load balancer's names change."
  }
}

run "a_bucket_can_t_be_xn_something" {
  command = plan
  variables {
    cluster = { stack = "xn--bcher-kva", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_s3_bucket.bucket["registry"].bucket == "swarmer-xn--bcher-kva-prod-registry-123456789012"
    error_message = "S3 refuses this beginning."
  }
}

run "of_29_letters" {
  command = plan
  variables {
    cluster = { stack = "a-shop-with-a-long-name", dc = "store", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_lb.servers[0].name == "a-shop-with-a-long-name-store-se" && aws_lb_target_group.port["rpc"].name == "a-shop-with-a-long-name-store-rp"
    error_message = "AWS takes these names, so they stay."
  }
}

run "of_30_letters" {
  command = plan
  variables {
    cluster = { stack = "a-shop-with-a-long-name", dc = "stores", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_lb_target_group.port["rpc"].name == "a-shop-with-a-long-37f2307d-rpc" && aws_lb_target_group.port["registry"].name == "a-shop-with-a-37f2307d-registry"
    error_message = "Cut at 32 letters, both would end with -r."
  }
}

run "of_31_letters" {
  command = plan
  variables {
    cluster = { stack = "a-shop-with-a-long-name", dc = "staging", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_lb.servers[0].name == "a-shop-with-a-l-3103b9ea-servers"
    error_message = "Shortened, with a hash."
  }
}

run "of_31_letters_with_the_same_beginning" {
  command = plan
  variables {
    cluster = { stack = "a-shop-with-a-long-name", dc = "station", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_lb.servers[0].name == "a-shop-with-a-l-0af0aa5b-servers"
    error_message = "The hash tells it from the other cluster's."
  }
}

run "of_41_letters" {
  command = plan
  variables {
    cluster = { stack = "a-shop-with-a-very-long-name", dc = "frankfurt-02", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_s3_bucket.bucket["registry"].bucket == "a-shop-with-a-very-long-name-frankfurt-02-registry-123456789012"
    error_message = "With snapshot_bucket = false AWS takes this name, so it stays."
  }
  assert {
    condition     = aws_s3_bucket.bucket["snapshots"].bucket == "a-shop-with-a-very-long-name-fr-ea8ee54d-snapshots-123456789012"
    error_message = "Shortened, with a hash."
  }
}

run "of_57_letters" {
  command = plan
  variables {
    cluster = { stack = "a-shop-with-a-name-that-is-a-whole-sentence", dc = "frankfurt-two", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = aws_iam_role.node["server"].name == "a-shop-with-a-name-that-is-a-whole-sentence-frankfurt-two-server"
    error_message = "Without a bastion AWS takes this name, so it stays."
  }
  assert {
    condition     = aws_iam_role.bastion[0].name == "a-shop-with-a-name-that-is-a-whole-sentence-fra-441e34d0-bastion"
    error_message = "Shortened, with a hash."
  }
}

run "the_longest" {
  command = plan
  variables {
    cluster = {
      stack         = "sg-${join("", [for _ in range(60) : "s"])}"
      dc            = join("", [for _ in range(63) : "d"])
      admin_network = "10.20.0.0/16"
      servers       = [{ name = join("", [for _ in range(63) : "a"]), role = "server" }, { name = "w", role = "worker" }]
    }
  }
  assert {
    condition     = length(distinct([for key, name in local.names : name if !startswith(key, "role-")])) == length(local.names) - 3
    error_message = "Each has its own name."
  }
  assert {
    condition     = alltrue([for template in aws_launch_template.node : length(template.name) <= 125]) && length(aws_launch_template.node) == 2
    error_message = "Templates have short names, too."
  }
}

run "a_server_named_like_the_workers_group" {
  command = plan
  variables {
    cluster = { stack = "shop", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "workers", role = "server" }, { name = "w", role = "worker" }] }
  }
  expect_failures = [aws_autoscaling_group.workers]
}
