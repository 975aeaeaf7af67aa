# Plans without AWS: the resources, and errors.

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
  server_token = "swarmer-server-0000000000000000000000000000000000000000"
  worker_token = "swarmer-worker-0000000000000000000000000000000000000000"
  cluster = {
    stack         = "shop"
    dc            = "prod"
    admin_network = "10.20.0.0/16"
    servers = [
      { name = "a", role = "server" },
      { name = "b", role = "server" },
      { name = "c", role = "server" },
      { name = "d", role = "server" },
      { name = "e", role = "server" },
      { name = "w", role = "worker" },
      { name = "x", role = "worker" },
    ]
  }
}

run "servers_are_groups_of_one" {
  command = plan

  assert {
    condition     = length(aws_autoscaling_group.server) == 5 && alltrue([for group in aws_autoscaling_group.server : group.min_size == 1 && group.max_size == 1])
    error_message = "Each server is a group of one machine."
  }
  assert {
    condition     = aws_autoscaling_group.workers[0].max_size == 2
    error_message = "There are as many workers as the list has."
  }
  assert {
    condition     = length(aws_subnet.nodes) == 3 && length(aws_nat_gateway.here) == 1 && length(aws_subnet.balancer) == 0
    error_message = "Three zones, one NAT gateway."
  }
  assert {
    condition     = alltrue([for template in aws_launch_template.node : template.metadata_options[0].http_tokens == "required" && template.metadata_options[0].http_put_response_hop_limit == 1])
    error_message = "IMDSv2 only, one hop."
  }
  assert {
    condition     = length(aws_security_group_rule.by_network) + length(aws_security_group_rule.from_bastion) == 0
    error_message = "By default only nodes have access."
  }
}

run "the_swarm_s_data_port_follows_the_settings" {
  command = plan
  variables {
    settings = { docker = { data_port = 7789 } }
  }
  assert {
    condition     = aws_security_group_rule.among_nodes["swarm_overlay"].from_port == 7789
    error_message = "The Swarm's networks use docker.data_port."
  }
}

run "esp_passes_between_nodes_only" {
  command = plan
  variables {
    operator_cidrs = ["10.8.0.0/24"]
    client_cidrs   = ["10.9.0.0/24"]
  }
  assert {
    condition     = alltrue([for rule in [aws_security_group_rule.among_nodes["swarm_esp"], aws_security_group_rule.to_nodes["swarm_esp"]] : rule.protocol == "50" && rule.self])
    error_message = "Encrypted overlay networks need ESP, in and out."
  }
  assert {
    condition     = alltrue([for rule in aws_security_group_rule.by_network : rule.protocol != "50"])
    error_message = "Only nodes may send ESP."
  }
}

run "ports_follow_the_settings" {
  command = plan
  variables {
    settings       = { listen = { rpc = 9300 }, docker = { enabled = false } }
    operator_cidrs = ["10.8.0.0/24"]
  }
  assert {
    condition     = aws_security_group_rule.among_nodes["rpc"].from_port == 9300 && aws_security_group_rule.by_network["rpc-from-operators"].to_port == 9300
    error_message = "A changed port is changed in the rules."
  }
  assert {
    condition     = length(aws_security_group_rule.among_nodes) == 2 && !contains(keys(aws_security_group_rule.by_network), "docker-from-operators")
    error_message = "Without Docker its ports are closed."
  }
}

run "no_workers_need_no_token" {
  command = plan
  variables {
    worker_token = ""
    cluster      = { stack = "shop", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "a", role = "server" }] }
  }
  assert {
    condition     = length(aws_autoscaling_group.workers) == 0
    error_message = "There are no workers."
  }
}

run "the_world_is_no_operator" {
  command = plan
  variables {
    operator_cidrs = ["0.0.0.0/0"]
  }
  expect_failures = [var.operator_cidrs]
}

run "wireguard_needs_peers" {
  command = plan
  variables {
    bastion = { kind = "wireguard", cidrs = ["0.0.0.0/0"] }
  }
  expect_failures = [var.bastion]
}

run "forwarding_needs_a_balancer" {
  command = plan
  variables {
    dns_forwarding = true
  }
  expect_failures = [var.dns_forwarding]
}

run "a_network_too_small_for_a_vpc" {
  command = plan
  variables {
    cluster = { stack = "shop", dc = "prod", admin_network = "10.20.0.0/24", servers = [{ name = "a", role = "server" }] }
  }
  expect_failures = [aws_vpc.here]
}

run "own_tags_are_not_ours" {
  command = plan
  variables {
    tags = { swarmer = "other" }
  }
  expect_failures = [var.tags]
}

run "the_server_token_is_not_in_the_user_data" {
  command = plan
  assert {
    condition     = aws_ssm_parameter.server_token[0].type == "SecureString" && endswith(local.roles.server.resource, ":parameter/swarmer/shop-prod/server-token") && local.roles.worker == null
    error_message = "Only the servers may read the stored token."
  }
  assert {
    condition     = alltrue([for name, text in module.cluster.user_data : !strcontains(text, "swarmer-server-")])
    error_message = "The user data has the server token."
  }
}

run "the_server_token_has_its_own_key" {
  command = plan
  variables {
    kms_key_arn  = "arn:aws:kms:eu-central-1:123456789012:key/shared"
    worker_token = "ssm:/swarmer/shop/worker"
  }
  assert {
    condition     = length(aws_kms_key.server_token) == 1
    error_message = "The token must not share the key of disks and buckets."
  }
  assert {
    condition = [
      for statement in data.aws_iam_policy_document.node["worker"].statement : "${one(statement.condition).variable} ${split(":parameter", one(one(statement.condition).values))[1]}"
      if contains(statement.actions, "kms:Decrypt")
    ] == ["kms:EncryptionContext:PARAMETER_ARN /swarmer/shop/worker"]
    error_message = "A worker may decrypt only its own token."
  }
}

run "a_token_that_aws_keeps" {
  command = plan
  variables {
    server_token = "ssm:/swarmer/shop/server"
    worker_token = "secretsmanager:shop-worker"
  }
  assert {
    condition     = endswith(local.roles.server.resource, ":parameter/swarmer/shop/server") && endswith(local.roles.worker.resource, ":secret:shop-worker-??????") && local.roles.worker.action == "secretsmanager:GetSecretValue"
    error_message = "Each role may read only its own token."
  }
}

run "a_parameter_s_version_and_one_by_its_arn" {
  command = plan
  variables {
    server_token = "ssm:/swarmer/shop/server:3"
    worker_token = "ssm:arn:aws:ssm:eu-central-1:210987654321:parameter/swarmer/shop/worker:current"
  }
  assert {
    condition     = endswith(local.roles.server.resource, ":123456789012:parameter/swarmer/shop/server") && local.roles.worker.resource == "arn:aws:ssm:eu-central-1:210987654321:parameter/swarmer/shop/worker"
    error_message = "AWS compares with the parameter's own ARN."
  }
}

run "the_web_gets_in_at_two_ports" {
  command = plan
  variables {
    web = {}
  }
  assert {
    condition     = !aws_lb.web[0].internal && length(aws_lb_listener.web) == 2 && length(aws_lb_target_group.web) == 2
    error_message = "A public load balancer listens on 80 and 443."
  }
  assert {
    condition     = keys(aws_security_group_rule.by_network) == ["web_443-from-web", "web_80-from-web"] && aws_security_group_rule.by_network["web_443-from-web"].cidr_blocks == tolist(["0.0.0.0/0"])
    error_message = "Only these ports are open."
  }
}

run "the_web_of_some_networks" {
  command = plan
  variables {
    web = { cidrs = ["203.0.113.0/24"], workers = true }
  }
  assert {
    condition     = contains(aws_security_group_rule.by_network["web_80-from-web"].cidr_blocks, "203.0.113.0/24") && length(aws_security_group_rule.by_network["web_80-from-web"].cidr_blocks) == 4
    error_message = "They and the load balancer's health checks get in."
  }
  expect_failures = [check.port_80_is_open_to_the_ca]
}

run "port_80_stays_open_to_the_ca" {
  command = plan
  variables {
    web = { cidrs = ["203.0.113.0/24"], http_cidrs = ["0.0.0.0/0"] }
  }
  assert {
    condition     = aws_security_group_rule.by_network["web_80-from-web"].cidr_blocks == tolist(["0.0.0.0/0"]) && !contains(aws_security_group_rule.by_network["web_443-from-web"].cidr_blocks, "0.0.0.0/0")
    error_message = "Only port 80 is open to everyone."
  }
}

run "the_web_of_nobody" {
  command = plan
  variables {
    web = { cidrs = [] }
  }
  expect_failures = [var.web]
}

run "settings_of_the_list_count_like_the_variable" {
  command = plan
  variables {
    cluster = {
      stack         = "shop"
      dc            = "prod"
      admin_network = "10.20.0.0/16"
      servers       = [{ name = "a" }]
      agent         = { listen = { https = 9501 }, registry = { copies = 1 } }
      site          = { proxy = { url = "http://proxy.example.com:3128", user = "svc", password = sensitive("example") } }
    }
  }
  assert {
    condition     = local.ports.https == 9501 && local.server_settings.registry.copies == 1
    error_message = "The security groups follow the port, and the bucket is added to the registry's settings."
  }
}

run "a_floating_ip" {
  command = plan
  variables {
    cluster = { stack = "shop", dc = "prod", admin_network = "10.20.0.0/16", servers = [{ name = "a" }], site = { floating_ip = "10.20.0.50" } }
  }
  expect_failures = [output.join]
}
