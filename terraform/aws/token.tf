# Every program on an instance can read its user data, so a server token that is given as text goes to Parameter Store.

locals {
  stores_token    = nonsensitive(length(regexall("^swarmer-server-[0-9a-z]{30,}$", var.server_token)) > 0)
  token_parameter = "/swarmer/${local.tag_of_list}/server-token"
  server_token    = local.stores_token ? sensitive("ssm:${local.token_parameter}") : var.server_token
}

# The common policy AmazonSSMManagedInstanceCore may read every parameter, so only the key protects the token. The whole
# account may use the default key, aws/ssm, and whoever reads a bucket may use var.kms_key_arn.
resource "aws_kms_key" "server_token" {
  count               = local.stores_token ? 1 : 0
  description         = "The server token of the cluster ${local.name}"
  enable_key_rotation = true
  tags                = var.tags

  # This statement gives no role access. It lets the account's IAM policies do so, as they must for Terraform itself.
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Sid       = "DelegateToIam"
      Effect    = "Allow"
      Principal = { AWS = "arn:${local.partition}:iam::${local.account}:root" }
      Action    = "kms:*"
      Resource  = "*"
    }]
  })
}

resource "aws_ssm_parameter" "server_token" {
  count       = local.stores_token ? 1 : 0
  name        = local.token_parameter
  description = "The token with which servers join the cluster ${local.name}"
  type        = "SecureString"
  key_id      = aws_kms_key.server_token[0].arn
  value       = var.server_token
  tags        = var.tags

  # The servers get the permission to decrypt before the parameter gets the key.
  depends_on = [aws_iam_role_policy.node]
}
