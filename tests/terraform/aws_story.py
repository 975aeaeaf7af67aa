"""Clusters on a simulated AWS: applied, checked through AWS' API, machines replaced, destroyed."""

import json
import os
import re
import subprocess
import time

import aws_checks as checks
from aws_access import expect_private, readers
from aws_look import Look
from hosts import Hosts, missing, until
from modules_story import examples, valid
from node_file import check
from project import SWARMER, Project, Tokens, Tree, actions, differences, swarmer
from simulators import Moto
from timeline import equal, expect, say, step
from upgrade import expect_kept, released_modules, take_over

# moto behaves like an old region, where an address needs `vpc = true`; newer providers do not support that.
CLASSIC = """resource "aws_eip" "nat" {
  vpc = true
}
resource "aws_eip" "bastion" {
  vpc = true
}
"""
# Attributes that moto loses or returns differently, which look like changes.
LOST_BY_MOTO = re.compile(r"module\.cluster\.(aws_lb.*|aws_vpc_dhcp_options\S+ tags(_all)?|aws_instance\.bastion\S+ vpc_security_group_ids"
                     r"|aws_launch_template\S+ tag_specifications|aws_autoscaling_group\S+ (launch_template|capacity_reservation_specification)"
                     r"|aws_s3_bucket\.\S+ tags(_all)?)")
GROUP = 'module.cluster.aws_autoscaling_group.server["{}"]'


def project_of(tree, moto, name, variables):
    project = Project(tree, name, {**moto.environment, **{f"TF_VAR_{key}": value for key, value in variables.items()}})
    project.write("override.tf", moto.override())
    if tree.aws_provider == "oldest":
        (tree.path("aws") / "override.tf").write_text(CLASSIC)
    project.init()
    return project


def apply(project, tokens):
    with step(f"{project.name}: the plan has no token in it"):
        seen, _ = project.plan()
        tokens.expect_not_in(seen, "the plan")
    with step(f"{project.name}: applied"):
        tokens.expect_not_in(project.apply(), "the output of apply")
    with step(f"{project.name}: a second plan is empty"):
        left = {one for one in differences(project.plan()[1]) if not LOST_BY_MOTO.fullmatch(one)}
        equal(left, set(), "changes after apply")


def machines(look, tokens, tag, names, workers):
    """Servers are in three zones, each with its own name, and have valid user-data."""
    servers = look.by_name(tag)
    equal(sorted(servers), sorted(f"{tag}-{name}" for name in names), "servers")
    zones = {one["Placement"]["AvailabilityZone"] for one in servers.values()}
    equal(len(zones), min(3, len(names)), f"zones of the servers, {sorted(zones)}")
    equal(len(look.instances(tag, "worker")), workers, "workers")
    templates = look.templates()
    for name in names:
        data = templates[f"{tag}-{name}"]
        own = check(data["UserData"], "server", f"ssm:/swarmer/{tag}/server-token", name)
        expect(f"tag_value={tag}" in own and "bucket" in own, own)
        checks.launch(data, name)
    if workers:
        check(templates[f"{tag}-workers"]["UserData"], "worker", tokens.worker)
        checks.launch(templates[f"{tag}-workers"], "workers")
    tags = json.dumps([one.get("Tags") for one in look.instances(tag)] + look.ec2.describe_tags()["Tags"])
    tokens.expect_not_in(tags, "tags")


def discovered(moto, look, tag):
    """`swarmer discover` finds the servers, and no worker."""
    line = f"provider=aws tag_key=swarmer tag_value={tag} region={moto.REGION} endpoint={moto.url} access_key_id=testing secret_access_key=testing"
    with step("swarmer discover finds the servers"):
        found = json.loads(swarmer("discover", line, "--json"))
        equal({one["address"] for one in found if one["address"]}, {f"{one['PrivateIpAddress']}:8300" for one in look.instances(tag, "server")}, "discovered")


def ids(look, tag):
    return {name: one["InstanceId"] for name, one in look.by_name(tag).items()}


def formed(hosts):
    """The machines start with only their user-data."""
    with step("three machines start, and form a cluster"):
        hosts.start()
        hosts.wait_healthy()
        hosts.any().swarmer("kv", "put", "greeting", "hello")
    with step("any node answers for registry.service.prod.shop"):
        until("its address is a server's", lambda: expect(set(hosts.dig("registry.service.prod.shop")) & hosts.members(), hosts.dig("registry.service.prod.shop")))


def recovered(hosts):
    """A terminated machine is removed from the cluster; its replacement joins and has the data."""
    if hosts:
        hosts.stop()
        say(f"it was removed from the cluster after {hosts.wait_members():.1f} s")
        hosts.start()
        hosts.wait_healthy()
        equal(hosts.any().swarmer("kv", "get", "greeting").strip(), "hello", "what was written before")
        say("its replacement has joined; three servers vote")


def replaced(project, look, tag, hosts):
    """A terminated machine is replaced; a new image replaces machines only with -replace."""
    before = ids(look, tag)
    zone = look.by_name(tag)[f"{tag}-node-1"]["Placement"]["AvailabilityZone"]
    with step("a terminated server is replaced in its zone, with its name"):
        look.groups.terminate_instance_in_auto_scaling_group(InstanceId=before[f"{tag}-node-1"], ShouldDecrementDesiredCapacity=False)
        now = ids(look, tag)
        equal({name for name in now if now[name] != before.get(name)}, {f"{tag}-node-1"}, "servers that are new")
        equal(look.by_name(tag)[f"{tag}-node-1"]["Placement"]["AvailabilityZone"], zone, "its zone")
        recovered(hosts)
    with step("a shorter list moves no remaining server to another zone"):
        gone = "  - { name: node-1, role: server, disk: 20 }\n  - { name: node-2, role: server, disk: 20 }\n"
        project.edit("servers.yml", gone, "")
        stays = GROUP.format("node-3")
        [change] = [one["change"] for one in project.plan()[1]["resource_changes"] if one["address"] == stays]
        equal(change["after"]["vpc_zone_identifier"], change["before"]["vpc_zone_identifier"], "the subnets of node-3")
        project.edit("servers.yml", "servers:\n", f"servers:\n{gone}")
    image = look.register_image("swarmer-0.2.0-1800000000")
    with step("a new image replaces no machine"):
        expect(not [done for done in actions(project.plan()[1]).values() if "delete" in done], "the plan deletes something")
        project.apply()
        equal(ids(look, tag), now, "servers")
    for name in ("node-2", "node-3"):
        with step(f"only {name} is replaced, with the new image"):
            before = ids(look, tag)
            address = GROUP.format(name)
            planned = actions(project.plan(f"-replace={address}")[1])
            equal([one for one, done in planned.items() if "delete" in done], [address], "deleted resources")
            project.apply(f"-replace={address}")
            now = ids(look, tag)
            equal({one for one in now if now[one] != before[one]}, {f"{tag}-{name}"}, "servers that are new")
            equal(look.by_name(tag)[f"{tag}-{name}"]["ImageId"], image, "its image")
            checks.hook(look, f"{tag}-{name}")
            recovered(hosts)


def rolled(project, look, tag, hosts, tokens):
    """`swarmer upgrade` replaces each server with Terraform."""
    with step("swarmer upgrade --replace runs terraform apply -replace for each server"):
        before = ids(look, tag)
        environment = {**project.environment, "HOME": str(project.tree.folder)}
        swarmer("login", hosts.any().address, environment={**environment, "SWARMER_TOKEN": tokens.server})
        command = f"terraform apply -auto-approve -no-color -replace='{GROUP.format('{name}')}' >>applies"
        arguments = [SWARMER, "upgrade", "--replace", command, "--same-versions", "--bake", "1s", "--timeout", "3m", "--yes"]
        upgrade = subprocess.Popen(arguments, cwd=project.folder, env={**os.environ, **environment})
        while upgrade.poll() is None:
            hosts.stop()
            hosts.start()
            time.sleep(1)
        with hosts.with_logs():
            equal(upgrade.returncode, 0, "the upgrade's exit code")
        equal(set(ids(look, tag).values()) & set(before.values()), set(), "servers that were not replaced")
        hosts.wait_healthy()
        equal(hosts.any().swarmer("kv", "get", "greeting").strip(), "hello", "what was written before")


def cpus(project, look):
    """An instance type gets an AMI for its CPU, or is refused."""
    graviton = 'bastion = { kind = "ssm" }\n  instance_type = { server = "t4g.small" }'
    with step("a Graviton type is refused until there is an AMI for ARM64, which other types do not get"):
        x86 = project.outputs()["ami_id"]
        project.edit("main.tf", 'bastion = { kind = "ssm" }', graviton)
        said = project.refused()
        expect(f"t4g.small cannot boot the AMI {x86}, which is for x86_64" in said, said[-900:])
        arm = look.register_image("swarmer-0.2.0-arm64-1900000000", "arm64")
        equal(project.plan()[1]["output_changes"]["ami_id"]["after"], arm, "the AMI for Graviton")
        project.edit("main.tf", graviton, 'bastion = { kind = "ssm" }')
        equal(project.plan()[1]["output_changes"]["ami_id"]["after"], x86, "the AMI for x86-64")


def destroyed(project, look, before):
    with step(f"{project.name}: destroyed without leftovers"):
        project.destroy()
        equal(project.state(), [], "state")
        now = look.everything()
        equal({kind: now[kind] for kind in now if now[kind] != before[kind]}, {kind: before[kind] for kind in now if now[kind] != before[kind]}, "leftovers")


def small(tree, moto, look):
    tokens, before, tag = Tokens(), look.everything(), "shop-prod"
    project = project_of(tree, moto, "examples/aws-small", {"server_token": tokens.server})
    project.write("ami.tf", 'output "ami_id" {\n  value = module.cluster.ami_id\n}\n')
    apply(project, tokens)
    with step("read back: three servers in three zones, their user-data, disks, IMDSv2"):
        machines(look, tokens, tag, ["node-1", "node-2", "node-3"], 0)
        checks.hook(look, f"{tag}-node-1")
    with step("read back: security groups, rights, buckets"):
        checks.security_groups(look, tag, checks.BASTION_OUT)
        checks.rights(look, f"{tag}-server", f"{tag}-registry")
        checks.buckets(look, tag, "AES256")
    with step("only servers can decrypt the token"):
        expect_private(look, tag, f"/swarmer/{tag}/server-token", tokens.server)
    discovered(moto, look, tag)
    hosts = None
    if missing():
        say(f"no machine starts, since {missing()} is missing")
    else:
        hosts = Hosts(moto, look, tag, "10.20.0.0/16", tree.folder)
    try:
        if hosts:
            formed(hosts)
        replaced(project, look, tag, hosts)
        if hosts:
            rolled(project, look, tag, hosts, tokens)
    finally:
        if hosts:
            hosts.close()
    cpus(project, look)
    destroyed(project, look, before)


def full(tree, moto, look):
    tokens, before, tag = Tokens(), look.everything(), "shop-prod"
    project = project_of(tree, moto, "examples/aws-full", {"server_token": tokens.server, "worker_token": tokens.worker})
    apply(project, tokens)
    with step("read back: servers, workers, groups, rights, buckets, balancer, resolver"):
        machines(look, tokens, tag, ["server-1", "server-2", "server-3"], 2)
        checks.security_groups(look, tag, checks.full_rules())
        checks.rights(look, f"{tag}-server", f"{tag}-registry")
        checks.rights(look, f"{tag}-worker", None)
        checks.buckets(look, tag, "aws:kms")
        checks.forwarding(look, project.outputs()["balancer"]["addresses"], "prod.shop")
        expect(project.outputs()["bastion"]["peers"] == {"ann": "10.99.0.2"}, project.outputs())
    with step("only servers can decrypt the token, also with kms_key_arn"):
        expect_private(look, tag, f"/swarmer/{tag}/server-token", tokens.server)
    discovered(moto, look, tag)
    with step("a terminated worker is replaced"):
        old = look.instances(tag, "worker")[0]["InstanceId"]
        look.groups.terminate_instance_in_auto_scaling_group(InstanceId=old, ShouldDecrementDesiredCapacity=False)
        now = [one["InstanceId"] for one in look.instances(tag, "worker")]
        expect(len(now) == 2 and old not in now, f"{old} and then {now}")
    destroyed(project, look, before)


def upgraded(tree: Tree, moto: Moto, look: Look) -> None:
    """Today's modules take over a cluster of version 0.1.0 with everything that they can make."""
    tokens, before, name = Tokens(), look.everything(), "examples/aws-full"
    variables = {"server_token": tokens.server, "worker_token": tokens.worker}
    with step(f"{name}: applied with the modules of version 0.1.0"):
        old = project_of(released_modules(tree, "0.1.0"), moto, name, variables)
        old.apply()
    with step(f"{name}: today's modules replace and destroy nothing"):
        new = project_of(tree, moto, name, variables)
        take_over(old, new)
        expect_kept(new, lost="module.cluster.aws_lb")
    destroyed(new, look, before)


def reencrypted(tree: Tree, moto: Moto, look: Look) -> None:
    """Version 0.8.0 stored the token with the account's default key."""
    tokens, before, name, tag = Tokens(), look.everything(), "examples/aws-small", "shop-prod"
    parameter = f"/swarmer/{tag}/server-token"
    with step(f"{name}: with the modules of version 0.8.0, other instances can read the token"):
        old = project_of(released_modules(tree, "0.8.0"), moto, name, {"server_token": tokens.server})
        old.apply()
        equal(readers(look, tag, parameter), {"server", "worker", "bastion", "other"}, "roles that can read the token")
    with step(f"{name}: today's modules keep the token and the servers, and only servers can decrypt it"):
        servers = ids(look, tag)
        new = project_of(tree, moto, name, {"server_token": tokens.server})
        take_over(old, new)
        expect_kept(new, lost="module.cluster.aws_lb")
        new.apply()
        equal(ids(look, tag), servers, "servers")
        expect_private(look, tag, parameter, tokens.server)
    with step("the first version keeps the default key, which is why the token must be rotated"):
        equal(readers(look, tag, parameter, version=1), {"server", "worker", "other"}, "roles that can read it")
    destroyed(new, look, before)


def named(tree: Tree, moto: Moto, look: Look) -> None:
    """The longest names, with a beginning that a load balancer can't have."""
    tokens, before, name = Tokens(), look.everything(), "examples/aws-full"
    stack, dc = f"internal-{'s' * 54}", "d" * 63
    project = project_of(tree, moto, name, {"server_token": tokens.server, "worker_token": tokens.worker})
    for old, new in (("stack: shop", f"stack: {stack}"), ("dc: prod", f"dc: {dc}"), ("shop-prod", f"{stack}-{dc}"), ("server-1", "m" * 63)):
        project.edit("servers.yml", old, new)
    with step(f"{name}: applied with names of 63 letters"):
        project.apply()
        equal(len(look.instances(f"{stack}-{dc}")), 5, "machines")
    destroyed(project, look, before)


def own_vpc(tree, moto, look):
    tokens, tag = Tokens(), "lab-dev"
    vpc = look.ec2.create_vpc(CidrBlock="10.50.0.0/16")["Vpc"]["VpcId"]
    subnets = [look.ec2.create_subnet(VpcId=vpc, CidrBlock=f"10.50.{number}.0/24", AvailabilityZone=f"{moto.REGION}{'abc'[number]}")["Subnet"]["SubnetId"] for number in range(3)]
    other = look.ec2.create_vpc(CidrBlock="10.60.0.0/16")["Vpc"]["VpcId"]
    wrong = look.ec2.create_subnet(VpcId=other, CidrBlock="10.60.0.0/24")["Subnet"]["SubnetId"]
    key = look.kms.create_key()["KeyMetadata"]["Arn"]
    look.ssm.put_parameter(Name="/swarmer/lab/dev/server", Type="SecureString", KeyId=key, Value=tokens.server)
    before = look.everything()
    project = project_of(tree, moto, "examples/aws-own-vpc", {"vpc_id": vpc, "subnet_ids": json.dumps(subnets)})
    with step("a subnet outside admin_network is refused"):
        said = project.refused(f"-var=subnet_ids={json.dumps([wrong])}")
        expect("nodes would not know their own address" in said, said[-900:])
    apply(project, tokens)
    with step("read back: own VPC, tokens in Parameter Store"):
        servers = look.by_name(tag)
        equal({one["SubnetId"] for one in servers.values()}, set(subnets), "the servers' subnets")
        own = check(look.templates()[f"{tag}-node-1"]["UserData"], "server", "ssm:/swarmer/lab/dev/server", "node-1")
        expect("swarmer-server-" not in own, "a token is in user-data")
        rights = json.dumps(look.policies(f"{tag}-server"))
        expect("parameter/swarmer/lab/dev/server" in rights and "parameter/" not in json.dumps(look.policies(f"{tag}-worker")), rights)
        expect_private(look, tag, "/swarmer/lab/dev/server", tokens.server)
    destroyed(project, look, before)


def story(provider):
    """With the "oldest" version of the AWS provider that the module accepts, or with the "newest"."""
    tree = Tree(provider)
    moto = Moto(tree.folder)
    try:
        valid(tree, "aws")
        look = Look(moto)
        look.register_image("swarmer-0.2.0-1700000000")
        small(tree, moto, look)
        full(tree, moto, look)
        upgraded(tree, moto, look)
        reencrypted(tree, moto, look)
        named(tree, moto, look)
        own_vpc(tree, moto, look)
        equal(len(examples("aws")), 3, "examples in this test")
    finally:
        moto.stop()
        tree.close()
