# A node's permissions: find its peers, complete its lifecycle action, read its own token, and for servers use the
# bucket. A worker can't read the server token, nor the user-data of other machines.

locals {
  # The name of a parameter is not secret.
  kept = {
    server = try(nonsensitive(regex("^(?:ssm|secretsmanager):.+$", local.server_token)), "")
    worker = try(nonsensitive(regex("^(?:ssm|secretsmanager):.+$", var.worker_token)), "")
  }
  here = "${local.region}:${local.account}"
  roles = { for role, place in local.kept : role => (
    place == "" ? null :
    startswith(place, "ssm:") ? {
      action  = "ssm:GetParameter"
      context = "PARAMETER_ARN"
      # A name or an ARN, and perhaps a version or a label, which the parameter's own ARN does not have.
      resource = try(regex("^ssm:(arn:[^:]+:ssm:[^:]*:[^:]*:parameter/[^:]+)", place)[0], "arn:${local.partition}:ssm:${local.here}:parameter/${trimprefix(split(":", place)[1], "/")}")
      } : {
      action  = "secretsmanager:GetSecretValue"
      context = "SecretARN"
      # AWS appends six random letters to a secret's name.
      resource = startswith(place, "secretsmanager:arn:") ? trimprefix(place, "secretsmanager:") : "arn:${local.partition}:secretsmanager:${local.here}:secret:${trimprefix(place, "secretsmanager:")}-??????"
    }
  ) }
  group_arns = [for one in concat(keys(local.servers), local.some_work ? ["workers"] : []) :
  "arn:${local.partition}:autoscaling:${local.here}:autoScalingGroup:*:autoScalingGroupName/${local.name}-${one}"]
}

data "aws_iam_policy_document" "assume" {
  statement {
    actions = ["sts:AssumeRole"]
    principals {
      type        = "Service"
      identifiers = ["ec2.amazonaws.com"]
    }
  }
}

data "aws_iam_policy_document" "node" {
  for_each = local.roles

  statement {
    sid = "FindPeers"
    # These can't be limited to some resources; they only describe.
    actions   = ["ec2:DescribeInstances", "autoscaling:DescribeAutoScalingInstances", "autoscaling:DescribeLifecycleHooks"]
    resources = ["*"]
  }
  statement {
    sid       = "Leave"
    actions   = ["autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat"]
    resources = local.group_arns
  }
  dynamic "statement" {
    for_each = each.value == null ? [] : [each.value]
    content {
      sid       = "ReadToken"
      actions   = [statement.value.action]
      resources = [statement.value.resource]
    }
  }
  # AWS passes the token's ARN to KMS as the encryption context. A role can therefore decrypt its own token with any key,
  # and no other secret that shares the key.
  dynamic "statement" {
    for_each = each.value == null ? [] : [each.value]
    content {
      sid       = "DecryptToken"
      actions   = ["kms:Decrypt"]
      resources = ["arn:${local.partition}:kms:*:*:key/*"]
      condition {
        test     = "StringLike"
        variable = "kms:EncryptionContext:${statement.value.context}"
        values   = [statement.value.resource]
      }
    }
  }
  dynamic "statement" {
    for_each = each.key == "server" && var.registry_bucket ? [aws_s3_bucket.bucket["registry"].arn] : []
    content {
      sid       = "RegistryBucket"
      actions   = ["s3:ListBucket", "s3:GetBucketLocation", "s3:ListBucketMultipartUploads"]
      resources = [statement.value]
    }
  }
  dynamic "statement" {
    for_each = each.key == "server" && var.registry_bucket ? [aws_s3_bucket.bucket["registry"].arn] : []
    content {
      sid       = "RegistryObjects"
      actions   = ["s3:PutObject", "s3:GetObject", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:AbortMultipartUpload"]
      resources = ["${statement.value}/*"]
    }
  }
  dynamic "statement" {
    for_each = each.key == "server" && var.registry_bucket && var.kms_key_arn != null ? [var.kms_key_arn] : []
    content {
      sid       = "RegistryKey"
      actions   = ["kms:Decrypt", "kms:GenerateDataKey"]
      resources = [statement.value]
      condition {
        test     = "StringLike"
        variable = "kms:ViaService"
        values   = ["s3.${local.region}.amazonaws.com"]
      }
    }
  }
}

resource "aws_iam_role" "node" {
  for_each           = local.roles
  name               = local.names["role-${each.key}"]
  description        = "A ${each.key} of the cluster ${local.name}"
  assume_role_policy = data.aws_iam_policy_document.assume.json
  tags               = var.tags
}

resource "aws_iam_role_policy" "node" {
  for_each = local.roles
  name     = "node"
  role     = aws_iam_role.node[each.key].id
  policy   = data.aws_iam_policy_document.node[each.key].json
}

resource "aws_iam_instance_profile" "node" {
  for_each = local.roles
  name     = local.names["role-${each.key}"]
  role     = aws_iam_role.node[each.key].name
  tags     = var.tags
}
