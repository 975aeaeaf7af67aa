# The ports of docs/reference/configuration.md, each open only for those who need it, and none for the internet but 80 and 443
# with the variable web. The Swarm ports are open between nodes only.

locals {
  # Each port of a node, and from where it is open.
  rules = merge(
    {
      rpc      = { protocol = "tcp", port = local.ports.rpc, to = ["nodes", "operators", "bastion", "balancer"] }
      https    = { protocol = "tcp", port = local.ports.https, to = ["operators", "bastion", "balancer"] }
      registry = { protocol = "tcp", port = local.ports.registry, to = ["nodes", "operators", "bastion", "clients", "balancer"] }
      dns      = { protocol = "udp", port = local.ports.dns, to = ["operators", "bastion", "clients", "balancer"] }
      dns_tcp  = { protocol = "tcp", port = local.ports.dns, to = ["operators", "bastion", "clients", "balancer"] }
    },
    local.with_docker ? {
      docker        = { protocol = "tcp", port = local.ports.docker, to = ["operators", "bastion"] }
      entry         = { protocol = "tcp", port = 8303, to = ["nodes"] }
      replication   = { protocol = "udp", port = 8304, to = ["nodes"] }
      swarm         = { protocol = "tcp", port = 2377, to = ["nodes"] }
      swarm_gossip  = { protocol = "tcp", port = 7946, to = ["nodes"] }
      swarm_gossip2 = { protocol = "udp", port = 7946, to = ["nodes"] }
      swarm_overlay = { protocol = "udp", port = local.ports.overlay, to = ["nodes"] }
      # ESP carries encrypted overlay networks. It has no ports.
      swarm_esp = { protocol = "50", port = 0, to = ["nodes"] }
    } : {},
    { for one in var.published : "${one.protocol}-${one.from}" => { protocol = one.protocol, port = one.from, last = one.to, to = ["nodes", "operators", "bastion", "clients"] } },
  )
  # Access by network. The load balancer's health checks and the resolver's queries come from the load balancer's
  # subnets; it forwards all other traffic with the client's address.
  networks = {
    operators = var.operator_cidrs
    # Without the rules that operators have already: AWS refuses duplicates.
    clients  = setsubtract(var.client_cidrs, var.operator_cidrs)
    balancer = var.balancer ? local.balancer_cidrs : []
  }
  from_networks = merge([for who, cidrs in local.networks : {
    for name, rule in local.rules : "${name}-from-${who}" => merge(rule, { cidrs = cidrs }) if contains(rule.to, who)
  } if length(cidrs) > 0]...)
  # The public load balancer's own addresses are added for its health checks.
  web_cidrs = var.web == null ? {} : { "80" = coalesce(var.web.http_cidrs, var.web.cidrs), "443" = var.web.cidrs }
  from_web = { for port, cidrs in local.web_cidrs : "web_${port}-from-web" => {
    protocol = "tcp", port = tonumber(port), cidrs = contains(cidrs, "0.0.0.0/0") ? ["0.0.0.0/0"] : distinct(concat(cidrs, local.public_cidrs))
  } }
  by_network   = merge(local.from_networks, local.from_web)
  among_nodes  = { for name, rule in local.rules : name => rule if contains(rule.to, "nodes") }
  from_bastion = { for name, rule in local.rules : name => rule if local.has_bastion && contains(rule.to, "bastion") }
}

check "port_80_is_open_to_the_ca" {
  assert {
    condition     = try(var.web.http_cidrs != null || contains(var.web.cidrs, "0.0.0.0/0"), true)
    error_message = "web.cidrs closes port 80 to Let's Encrypt, which validates from unpublished addresses, so certificates cannot be issued or renewed. Set web.http_cidrs = [\"0.0.0.0/0\"]. If you use no public ACME CA, set it to the networks in web.cidrs."
  }
}

resource "aws_security_group" "nodes" {
  name        = local.names["group-nodes"]
  description = "Swarmer nodes of ${local.name}"
  vpc_id      = local.vpc_id
  tags        = merge(var.tags, { Name = "${local.name}-nodes" })

  lifecycle {
    precondition {
      condition     = alltrue([for id in var.vpc == null ? [] : var.vpc.subnet_ids : try(cidrhost("${split("/", data.aws_subnet.own[id].cidr_block)[0]}/${local.range_prefix}", 0) == cidrhost(local.range, 0), false)])
      error_message = "Not all of vpc.subnet_ids are in admin_network, ${local.range}: nodes would not know their own address."
    }
  }
}

resource "aws_security_group_rule" "among_nodes" {
  for_each          = local.among_nodes
  security_group_id = aws_security_group.nodes.id
  description       = "${each.key}, from nodes"
  type              = "ingress"
  protocol          = each.value.protocol
  from_port         = each.value.port
  to_port           = try(each.value.last, each.value.port)
  self              = true
}

resource "aws_security_group_rule" "to_nodes" {
  for_each          = local.among_nodes
  security_group_id = aws_security_group.nodes.id
  description       = "${each.key}, to nodes"
  type              = "egress"
  protocol          = each.value.protocol
  from_port         = each.value.port
  to_port           = try(each.value.last, each.value.port)
  self              = true
}

resource "aws_security_group_rule" "by_network" {
  for_each          = local.by_network
  security_group_id = aws_security_group.nodes.id
  description       = replace(each.key, "-", " ")
  type              = "ingress"
  protocol          = each.value.protocol
  from_port         = each.value.port
  to_port           = try(each.value.last, each.value.port)
  cidr_blocks       = each.value.cidrs
}

resource "aws_security_group_rule" "from_bastion" {
  for_each          = local.from_bastion
  security_group_id = aws_security_group.nodes.id
  description       = "${each.key}, from the bastion"
  type              = "ingress"
  protocol          = each.value.protocol
  from_port         = each.value.port
  to_port           = try(each.value.last, each.value.port)
  # By address: security groups do not work through the load balancer.
  cidr_blocks = ["${aws_instance.bastion[0].private_ip}/32"]
}

resource "aws_security_group_rule" "out" {
  for_each          = { for one in var.egress : "${one.protocol}-${one.port}" => one.cidrs... }
  security_group_id = aws_security_group.nodes.id
  description       = "from the variable egress"
  type              = "egress"
  protocol          = split("-", each.key)[0]
  from_port         = tonumber(split("-", each.key)[1])
  to_port           = tonumber(split("-", each.key)[1])
  cidr_blocks       = distinct(flatten(each.value))
}
