# Internet access to the reverse proxy (`swarmer proxy`): a public load balancer before the nodes that serve the web. It
# passes connections on as they are, with the client's address, so certificates stay on the nodes.

locals {
  web_ports = var.web == null ? [] : ["80", "443"]
}

resource "aws_lb" "web" {
  count                            = var.web == null ? 0 : 1
  name                             = local.names["balancer-web"]
  internal                         = false
  load_balancer_type               = "network"
  enable_cross_zone_load_balancing = true
  subnets                          = local.public_ids
  tags                             = var.tags

  lifecycle {
    precondition {
      condition     = length(local.public_ids) > 0
      error_message = "vpc.public_subnet_ids: the public load balancer needs at least one."
    }
  }
  depends_on = [aws_internet_gateway.here]
}

resource "aws_lb_target_group" "web" {
  for_each             = toset(local.web_ports)
  name                 = local.names["balancer-${each.key}"]
  vpc_id               = local.vpc_id
  protocol             = "TCP"
  port                 = each.key
  target_type          = "instance"
  preserve_client_ip   = true
  deregistration_delay = 30
  tags                 = var.tags

  # A node that leaves, or that cannot serve any site, answers 503. A Traefik may answer 404 or redirect, which counts
  # as healthy.
  health_check {
    protocol            = "HTTP"
    port                = "80"
    path                = "/.well-known/swarmer/health"
    matcher             = "200-499"
    interval            = 5
    timeout             = 3
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "web" {
  for_each          = toset(local.web_ports)
  load_balancer_arn = aws_lb.web[0].arn
  protocol          = "TCP"
  port              = each.key
  tags              = var.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.web[each.key].arn
  }
}
