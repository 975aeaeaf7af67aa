output "join" {
  description = "The `join` entry with which nodes find the servers by their EC2 tag. You can pass it to `swarmer discover`."
  value       = local.own_join

  precondition {
    condition     = alltrue([for one in try(local.list.join, []) : !startswith(one, "provider=aws") || strcontains("${one} ", " tag_key=swarmer ") && strcontains("${one} ", " tag_value=${local.name} ")])
    error_message = "join: a machine of this cluster has the tag swarmer = ${local.name}, and the list looks for another one: provider=aws tag_key=swarmer tag_value=${local.name} is right."
  }
  precondition {
    condition     = !contains(try(keys(local.list.site), []), "floating_ip")
    error_message = "site.floating_ip: a VPC does not let machines take over an address. Remove the key, and use this module's load balancer: set the variable web."
  }
}

output "domain" {
  description = "The cluster's DNS domain, `DC.STACK`. The image registry's host name is `registry.service.DC.STACK`."
  value       = module.cluster.domain
}

output "server_groups" {
  description = "A map from each server's name to the name of its Auto Scaling group."
  value       = { for name, group in aws_autoscaling_group.server : name => group.name }
}

output "worker_group" {
  description = "The name of the workers' Auto Scaling group, or null if the cluster has no workers."
  value       = try(aws_autoscaling_group.workers[0].name, null)
}

output "ami_id" {
  description = "The ID of the AMI that new machines boot."
  value       = local.ami_id
}

output "vpc_id" {
  description = "The ID of the cluster's VPC."
  value       = local.vpc_id
}

output "subnet_ids" {
  description = "The IDs of the nodes' subnets, in the order of the availability zones."
  value       = local.subnet_ids
}

output "security_group_id" {
  description = "The ID of the nodes' security group."
  value       = aws_security_group.nodes.id
}

output "balancer" {
  description = "The DNS name and the IP addresses of the internal load balancer, or null if `balancer` is false."
  value       = var.balancer ? { name = aws_lb.servers[0].dns_name, addresses = local.balancer_addresses } : null
}

output "web" {
  description = "The DNS name of the public load balancer, or null if `web` is not set. Point the CNAME or alias records of your sites at this name."
  value       = var.web == null ? null : aws_lb.web[0].dns_name
}

output "bastion" {
  description = "The bastion's instance ID, or null if there is no bastion. With WireGuard, the output also has the bastion's public address and each peer's VPN address."
  value = !local.has_bastion ? null : {
    instance_id = aws_instance.bastion[0].id
    address     = try(aws_eip.bastion[0].public_ip, null)
    peers       = { for name, peer in var.bastion.peers : name => peer.address }
  }
}

output "buckets" {
  description = "The names of the S3 buckets, under the keys `registry` and `snapshots`."
  value       = { for kind, bucket in aws_s3_bucket.bucket : kind => bucket.id }
}
