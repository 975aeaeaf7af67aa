"""Finds the roles that can read a parameter. moto enforces no policies, so this module evaluates them as AWS does."""

import json
from fnmatch import fnmatchcase
from typing import Any

from aws_look import Look
from timeline import equal, expect

type Statement = dict[str, Any]

# Every principal of the account may decrypt with this key.
DEFAULT_KEY = "alias/aws/ssm"
COMMON_POLICY = "arn:aws:iam::aws:policy/AmazonSSMManagedInstanceCore"
READ_ACTIONS = ("ssm:GetParameter", "ssm:GetParameters", "ssm:GetParameterHistory", "ssm:GetParametersByPath")


def matches(value: str, patterns: str | list[str]) -> bool:
    return any(fnmatchcase(value, pattern) for pattern in ([patterns] if isinstance(patterns, str) else patterns))


def applies(statement: Statement, action: str, resource: str, context: dict[str, str]) -> bool:
    if not (matches(action, statement["Action"]) and matches(resource, statement["Resource"])):
        return False
    conditions = statement.get("Condition", {})
    expect(set(conditions) <= {"StringLike"}, f"the test cannot evaluate {conditions}")
    required = conditions.get("StringLike", {})
    return all(key in context and matches(context[key], patterns) for key, patterns in required.items())


def allows(statements: list[Statement], action: str, resource: str, context: dict[str, str]) -> bool:
    effects = {statement["Effect"] for statement in statements if applies(statement, action, resource, context)}
    return effects == {"Allow"}


def managed_statements(look: Look, arn: str) -> list[Statement]:
    version = look.iam.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"]
    return look.iam.get_policy_version(PolicyArn=arn, VersionId=version)["PolicyVersion"]["Document"]["Statement"]


def roles(look: Look, tag: str) -> dict[str, list[Statement]]:
    """The statements of the cluster's roles, and of any "other" instance. Each has the common policy, because many
    accounts attach it to all roles."""
    common = managed_statements(look, COMMON_POLICY)
    found = {"other": common}
    for role in look.iam.list_roles()["Roles"]:
        name = role["RoleName"]
        statements = common + [statement for policy in look.policies(name) for statement in policy["Statement"]]
        for attached in look.iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"]:
            statements += managed_statements(look, attached["PolicyArn"])
        found[name.removeprefix(f"{tag}-")] = statements
    return found


def readers(look: Look, tag: str, parameter: str, version: int | None = None) -> set[str]:
    """The roles that can read and decrypt this version of the parameter, by default the newest."""
    current = look.ssm.get_parameter(Name=parameter)["Parameter"]
    history = look.ssm.get_parameter_history(Name=parameter)["Parameters"]
    [key] = [entry["KeyId"] for entry in history if entry["Version"] == (version or current["Version"])]
    arn = current["ARN"]
    context = {"kms:EncryptionContext:PARAMETER_ARN": arn, "kms:ViaService": f"ssm.{look.moto.REGION}.amazonaws.com"}
    if key != DEFAULT_KEY:
        policy = json.loads(look.kms.get_key_policy(KeyId=key, PolicyName="default")["Policy"])
        principals = [statement["Principal"] for statement in policy["Statement"]]
        account = {"AWS": f"arn:aws:iam::{arn.split(':')[4]}:root"}
        equal(principals, [account], "the key's principals, which must leave the decision to the roles' policies")
    return {
        role
        for role, statements in roles(look, tag).items()
        if any(allows(statements, action, arn, {}) for action in READ_ACTIONS)
        and (key == DEFAULT_KEY or allows(statements, "kms:Decrypt", key, context))
    }


def expect_private(look: Look, tag: str, parameter: str, token: str) -> None:
    """The parameter has the token, and only servers can read it."""
    stored = look.ssm.get_parameter(Name=parameter, WithDecryption=True)["Parameter"]["Value"]
    expect(stored == token, f"{parameter} does not have the server token")
    equal(readers(look, tag, parameter), {"server"}, f"roles that can read {parameter}")
