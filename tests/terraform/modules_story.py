"""Tests without a cloud: formatting, READMEs, each module and example, and that Terraform reads the list of machines
like swarmer."""

import json
import os
import re
import sys

from node_file import check, decoded
from project import CACHE, ROOT, Project, Tokens, run, swarmer
from timeline import equal, expect, say, step

MODULES = {"modules/cluster": None, "vsphere": "vsphere", "aws": "aws"}

LIST = """stack: prod
dc: east
admin_network: 10.1.0.0/16
interface: eth0
gateway: 10.1.0.254
nameservers: [10.1.0.253, "fd00::53"]
ssh_authorized_keys: [ssh-ed25519 AAAAC3Nz ann@example.com]
servers:
- { name: N1, ip: 10.1.0.1, role: server, memory: 2048, cpus: 4, disk: 100 }
- { name: w1, ip: 10.1.0.4, role: worker }
"""
# Values that YAML parsers read in different ways, and that JSON writers escape in different ways.
OWN_SETTINGS = r"""agent:
  http: { containers: off }
  docker: { swarm: off }
  firewall: { enabled: yes, allow: [10.8.0.0/24] }
  meta: { room: "007", city: Zürich, quote: '"swarm":false' }
cloud_config:
  ssh_authorized_keys: [ssh-ed25519 AAAAC3Ny <bob@example.com>]
  package_update: on
  runcmd:
  - echo "a\tb" >>/log && echo '\u003c 😀'
  - [echo, "yes", 'no', n, 0644, 0x1f, 1.0, 1.5, -3, 1_000, "1:30", "2030-01-31", ~, "\b\f\0\e\u2028"]
  write_files:
  - path: /etc/motd
    permissions: "0644"
    content: |
      Grüße

        # ${HOME} %{x}
  users: [default, { name: bob, Z: {}, "é": [] }]
site:
  proxy: { url: "http://proxy.example.com:3128", user: CORP\svc, password: "hunter2 <ü>: #'\"", except: [.corp.example.com] }
  ca_certificates: [ca.pem, ca.pem]
  time_servers: ntp.example.com
  floating_ip: 10.1.0.50
"""
# A line of the list and a wrong replacement. Terraform and swarmer must report the same error.
WRONG = [
    ("stack: prod", "stack: 7"),
    ("dc: east", "dc: East_1"),
    ("interface: eth0", "interface: 9"),
    ("gateway: 10.1.0.254", "gateway: 10.2.0.254"),
    ("10.1.0.0/16", "10.1.0.0/33"),
    ("10.1.0.0/16", "172.16.0.0/12"),
    ("name: w1", "name: n1"),
    ("name: w1, ", ""),
    ("ip: 10.1.0.4", "ip: 10.1.0.1"),
    ("ip: 10.1.0.4", "ip: 10.2.0.4"),
    ("ip: 10.1.0.4", "ip: 10.1.0.254"),
    ("ip: 10.1.0.4", "ip: 10.1.255.255"),
    ("ip: 10.1.0.4, ", ""),
    ("ip: 10.1.0.4", "ip: fd00::1"),
    ("role: worker", "role: sever"),
    ("role: worker", "role: server"),
    ("role: worker", "role: worker, memory: 128"),
    ("role: worker", "role: worker, disk: 20G"),
    ("role: server", "role: worker"),
    ("role: worker", 'role: worker, memory: "128"'),
    ("dc: east", "dc: east\nagent: { token: file:/token }"),
    ("dc: east", "dc: east\ncloud_config: { manage_etc_hosts: false }"),
    ("dc: east", "dc: east\ncloud_config: { write_files: [{ path: /etc/swarmer//swarmer.yaml }] }"),
    ("dc: east", "dc: east\ncloud_config: { write_files: [{ path: /etc/motd, permissions: 0644 }] }"),
    ("dc: east", "dc: east\nsite: { floating_ip: 10.1.0.4 }"),
    ("dc: east", "dc: east\nsite: { floating_ip: 10.2.0.4 }"),
]


def providers():
    found = CACHE.glob("mirror/registry.terraform.io/*/*")
    return {one.name for one in found if list(one.glob("*/*/terraform-provider-*"))}


def formatting():
    ended = run(["terraform", "fmt", "-check", "-recursive", ROOT / "terraform"], may_fail=True)
    expect(ended.returncode == 0, f"`make fix` formats {' '.join(ended.stdout.split())}")
    run([sys.executable, ROOT / "terraform/document.py", "--check"])


# A change of these would replace machines: by a newer provider than the one that plans here, or in another zone.
KEPT = {"server": {"vpc_zone_identifier", "initial_lifecycle_hook"}, "workers": {"desired_capacity", "initial_lifecycle_hook"}}


def machines_stay():
    text = (ROOT / "terraform/aws/machines.tf").read_text()
    for group, kept in KEPT.items():
        resource = re.search(rf'^resource "aws_autoscaling_group" "{group}" {{\n(.*?)^}}', text, re.MULTILINE | re.DOTALL)
        ignored = re.search(r"^    ignore_changes = \[(.*?)\]", resource[1], re.MULTILINE | re.DOTALL)
        missing = kept - set(re.findall(r"\w+", ignored[1]))
        expect(not missing, f"aws_autoscaling_group.{group} must ignore changes of {', '.join(missing)}: they replace its machines")
    vsphere = (ROOT / "terraform/vsphere/main.tf").read_text()
    machine = re.search(r'^resource "vsphere_virtual_machine" "node" {\n(.*?)^}', vsphere, re.MULTILINE | re.DOTALL)
    expect("ignore_changes = all" in machine[1], "a change of a variable must not replace a machine of vSphere")


def examples(provider):
    folders = sorted(one.name for one in (ROOT / "terraform/examples").iterdir() if one.is_dir())
    return [f"examples/{name}" for name in folders if name.split("-")[0] == provider]


def valid(tree, provider):
    """Validates the modules and examples of one provider; `None`: those without a provider."""
    own = [name for name, needs in MODULES.items() if needs == provider]
    for name in own + (examples(provider) if provider else []):
        project = Project(tree, name)
        with step(f"{name}: valid"):
            project.init()
            project.validate()
    for name in own:
        with step(f"{name}: its own tests"):
            Project(tree, name).test()


def flat(text):
    return " ".join(text.split())


def certificates():
    """Two certificates, each after its private key, with Windows line breaks."""
    command = "openssl req -x509 -newkey ed25519 -nodes -keyout - -subj".split()
    return "".join(run([*command, f"/CN={name}"]) for name in ("one", "two")).replace("\n", "\r\n")


def same_user_data(project, tokens):
    project.apply()
    made = project.outputs()
    for name in ("n1", "w1"):
        right = json.loads(swarmer("cloud-init", name, "--from", "list.yml", "--token-file", "token", "--json", folder=project.folder))
        equal(made["user_data"][name], right["user_data"], f"user-data of {name}")
        equal(decoded(made["user_data_base64gzip"][name]), right["user_data"], f"packed user-data of {name}")
        equal(made["meta_data"][name], right["meta_data"], f"meta-data of {name}")
        equal(made["network_config"][name], right["network_config"], f"network-config of {name}")
    check(made["user_data_base64gzip"]["n1"], "server", tokens.server, "n1")
    check(made["any_worker_user_data_base64gzip"], "worker", tokens.worker)


def same_as_swarmer(tree):
    """Terraform and `swarmer` give the same user-data, network configuration and errors."""
    tokens, project = Tokens(), Project(tree, "modules/cluster")
    variables = {"TF_VAR_server_token": tokens.server, "TF_VAR_worker_token": tokens.worker, "TF_VAR_file": "list.yml"}
    project.environment.update(variables)
    project.write("token", tokens.server)
    project.write("ca.pem", certificates())
    with_settings = LIST.replace("role: server, memory: 2048", 'memory: "2048"') + OWN_SETTINGS
    for what, text in {"the same user-data as from swarmer cloud-init": LIST, "the same with own settings": with_settings}.items():
        with step(what):
            project.write("list.yml", text)
            same_user_data(project, tokens)
    with step("neither a plan nor an error shows the proxy's password"):
        project.write("list.yml", with_settings.replace("dc: east", "dc: west"))
        expect("hunter2" not in project.plan()[0], "the plan shows the password")
        for password in ("*hunter2", "a,hunter2", "[hunter2]"):
            project.write("list.yml", LIST + f"site: {{ proxy: {{ url: 'http://proxy:3128', user: a, password: {password} }} }}")
            expect("hunter2" not in project.refused(), f"an error shows the password {password}")
    with step(f"{len(WRONG)} wrong lists give the same errors"):
        for old, new in WRONG:
            expect(old in LIST, old)
            project.write("list.yml", LIST.replace(old, new, 1))
            seen = project.refused()
            ended = swarmer("config", "check", "--servers", "list.yml", folder=project.folder, may_fail=True)
            equal(ended.returncode, 78, f"the agent's exit code about {new!r}")
            for line in ended.stderr.strip().splitlines():
                # Terraform has no line numbers.
                expected = re.sub(r"^(swarmer: )?list\.yml:\d+(:\d+)?: ", "", line)
                expect(flat(expected) in seen, f"{new!r}: Terraform says\n  {seen[-900:]}\nand not\n  {expected}")
            tokens.expect_not_in(seen, f"what is said about {new!r}")


def quick(tree):
    """For `make test-all`: takes seconds."""
    with step("formatting and READMEs"):
        formatting()
    with step("changed settings replace no machines"):
        machines_stay()
    valid(tree, None)
    same_as_swarmer(tree)
    if "vsphere" in providers():
        valid(tree, "vsphere")
    else:
        line = "terraform/vsphere: skipped, its provider is missing (make test-terraform builds it)"
        say(line)
        if os.environ.get("SWARMER_SKIPPED"):
            with open(os.environ["SWARMER_SKIPPED"], "a") as file:
                print(line, file=file)


def lint(tree):
    """Runs checkov, without a network. terraform/.checkov.yaml has the exceptions."""
    program = CACHE / "lint/bin/checkov"
    arguments = [program, "-d", tree.path(""), "--config-file", tree.path(".checkov.yaml")]
    ended = run(arguments, environment={"HOME": str(tree.folder), "BC_SOURCE": "cli"}, may_fail=True)
    expect(ended.returncode == 0 and "Failed checks: 0" in ended.stdout, f"checkov: {ended.stdout[-4000:]}{ended.stderr[-1000:]}")


def whole(tree):
    with step("formatting and READMEs"):
        formatting()
    with step("changed settings replace no machines"):
        machines_stay()
    for provider in (None, "vsphere"):
        valid(tree, provider)
    same_as_swarmer(tree)
    with step("policy lint"):
        lint(tree)
