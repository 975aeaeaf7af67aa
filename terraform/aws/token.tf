# Every program on an instance can read its user data, so a server token that is given as text goes to Parameter Store.

locals {
  stores_token    = nonsensitive(length(regexall("^swarmer-server-[0-9a-z]{30,}$", var.server_token)) > 0)
  token_parameter = "/swarmer/${local.tag_of_list}/server-token"
  server_token    = local.stores_token ? sensitive("ssm:${local.token_parameter}") : var.server_token
}

resource "aws_ssm_parameter" "server_token" {
  count       = local.stores_token ? 1 : 0
  name        = local.token_parameter
  description = "The token with which servers join the cluster ${local.name}"
  type        = "SecureString"
  key_id      = var.kms_key_arn
  value       = var.server_token
  tags        = var.tags
}
