"""Clusters on a simulated vCenter: applied, checked with govc, machines replaced, destroyed."""

import base64
import json

from modules_story import examples
from node_file import check, decoded
from project import Project, Tokens, Tree, actions, swarmer
from simulators import Vcsim
from timeline import equal, expect, step
from upgrade import released_modules, take_over

# vcsim's own resources.
PLACES = """module "cluster" {{
  datacenter       = "DC0"
  compute_cluster  = "DC0_C0"
  datastore        = "LocalDS_0"
  networks         = {networks}
  template         = {template}
  wait_for_address = 0
{more}}}
"""


def project_of(tree, vcsim, tokens, name, template=f'"{Vcsim.TEMPLATE}"'):
    project = Project(tree, name, {**vcsim.environment, "TF_VAR_server_token": tokens.server, "TF_VAR_worker_token": tokens.worker, "TF_VAR_reader_password": "pass"})
    networks = '["VM Network"]' if "small" in name else '["VM Network", "DC0_DVPG0"]'
    more = '  resource_pool = "DC0_C0/Resources/shop"\n' if "full" in name else ""
    project.write("override.tf", PLACES.format(template=template, networks=networks, more=more))
    project.init()
    return project


def read_back(vcsim, tokens, machines, cluster):
    """Checks each machine in vCenter: sizes, disks, tag, user-data."""
    found = vcsim.machines(cluster)
    equal(sorted(found), sorted(f"{cluster}-{name}" for name in machines), "machines in the folder")
    tagged = json.loads(vcsim.govc("tags.attached.ls", "-json", cluster)) or []
    equal(len(tagged), len(machines), "machines with the tag")
    for name, said in machines.items():
        machine = found[f"{cluster}-{name}"]
        hardware = machine["config"]["hardware"]
        equal((hardware["memoryMB"], hardware["numCPU"]), (said["memory"], said["cpus"]), f"size of {name}")
        disks = [one["capacityInKB"] // 1048576 for one in hardware["device"] if "capacityInKB" in one]
        equal(disks[1:], [said["disk"]], f"data disk of {name}")
        config = vcsim.extra_config(machine)
        equal(config["guestinfo.userdata.encoding"], "gzip+base64", "encoding of user-data")
        token = tokens.server if said["role"] == "server" else tokens.worker
        # The token is in a key that the node erases, and not in the user-data.
        equal(config["guestinfo.swarmer.token"], token, f"token of {name}")
        check(config["guestinfo.userdata"], said["role"], "guestinfo:swarmer.token", name)
        tokens.expect_not_in(decoded(config["guestinfo.userdata"]), f"user-data of {name}")
        metadata = base64.b64decode(config["guestinfo.metadata"]).decode()
        expect(f'"local-hostname": "{name}"' in metadata, metadata)
        expect((said["ip"] is None) == ('"dhcp4": true' in metadata) and (said["ip"] or "") in metadata, metadata)
        tokens.expect_not_in(metadata + json.dumps(machine["config"]["annotation"]), f"meta-data of {name}")


def machines_of(plan):
    modules = plan["planned_values"]["root_module"]["child_modules"]
    found = [one for module in modules for one in module.get("resources", []) if one["type"] == "vsphere_virtual_machine"]
    return [one["index"] for one in found]


def apply_and_read(tree, vcsim, name, machines, cluster):
    tokens = Tokens()
    before = vcsim.everything()
    project = project_of(tree, vcsim, tokens, name)
    with step(f"{name}: the plan has no token in it"):
        seen, plan = project.plan()
        tokens.expect_not_in(seen, "the plan")
        equal(sorted(machines_of(plan)), sorted(machines), "planned machines")
    with step(f"{name}: applied"):
        tokens.expect_not_in(project.apply(), "the output of apply")
    with step(f"{name}: checked with govc"):
        read_back(vcsim, tokens, machines, cluster)
        expect(f"{cluster}-servers" in vcsim.govc("cluster.rule.ls", "-cluster", "DC0_C0"), "no anti-affinity rule")
    with step(f"{name}: a second plan is empty"):
        equal(actions(project.plan()[1]), {}, "changes after apply")
    return project, tokens, before


def discovered(vcsim, machines, cluster):
    """`swarmer discover` finds the machines, once they report their addresses."""
    for name, said in machines.items():
        vcsim.govc("vm.change", "-vm", f"/DC0/vm/{cluster}/{cluster}-{name}", "-e", f"SET.guest.ipAddress={said['ip']}")
    thumbprint = vcsim.govc("about.cert", "-k", "-thumbprint").split()[-1]
    line = f"provider=vsphere category_name=swarmer tag_name={cluster} host={vcsim.address} user=user password=pass thumbprint={thumbprint}"
    with step("swarmer discover finds the machines by their tag"):
        said = swarmer("discover", line)
        for machine in machines.values():
            expect(machine["ip"] in said, f"{machine['ip']} is not in\n{said}")


def cleared(project: Project, vcsim: Vcsim, cluster: str) -> None:
    """The token is cleared as the guide says."""
    with step("a token that is cleared from outside stays away"):
        name = f"{cluster}-node-1"
        vcsim.govc("vm.change", "-vm", f"/DC0/vm/{cluster}/{name}", "-e", "guestinfo.swarmer.token=")
        config = vcsim.extra_config(vcsim.machines(cluster)[name])
        expect(not config.get("guestinfo.swarmer.token"), "the token is still there")
        equal(actions(project.plan()[1]), {}, "changes")


def destroyed(project, vcsim, before):
    with step(f"{project.name}: destroyed without leftovers"):
        project.destroy()
        equal(project.state(), [], "state")
        equal(vcsim.everything(), before, "vCenter")


def replaced(project, vcsim, cluster):
    """A new template replaces machines only with -replace, one at a time."""
    node = 'module.cluster.vsphere_virtual_machine.node["{}"]'
    project.edit("override.tf", Vcsim.TEMPLATE, "DC0_H0_VM0")
    project.edit("servers.yml", "disk: 20", "disk: 30")
    with step("a new template and larger disks change no machine"):
        equal(actions(project.plan()[1]), {}, "changes")
    for name in ("node-1", "node-2"):
        with step(f"only {name} is replaced"):
            created = {one: machine["config"]["createDate"] for one, machine in vcsim.machines(cluster).items()}
            planned = actions(project.plan(f"-replace={node.format(name)}")[1])
            expect(planned.pop(node.format(name)) == ["delete", "create"], planned)
            machines = [one for one in planned if "virtual_machine" in one]
            equal(machines, [], "other machines that change")
            project.apply(f"-replace={node.format(name)}")
            now = {one: machine["config"]["createDate"] for one, machine in vcsim.machines(cluster).items()}
            equal({one for one in now if now[one] != created[one]}, {f"{cluster}-{name}"}, "machines that are new")


def upgraded(tree: Tree, vcsim: Vcsim) -> None:
    """Today's module takes over a cluster of version 0.1.0, whose provider had another address."""
    tokens, name = Tokens(), "examples/vsphere-small"
    before = vcsim.everything()
    with step(f"{name}: applied with the modules of version 0.1.0"):
        old = project_of(released_modules(tree, "0.1.0"), vcsim, tokens, name)
        old.apply()
    with step(f"{name}: today's modules change nothing"):
        new = Project(tree, name)
        take_over(old, new)
        new.terraform("state", "replace-provider", "-auto-approve", "hashicorp/vsphere", "vmware/vsphere")
        new = project_of(tree, vcsim, tokens, name)
        equal(actions(new.plan()[1]), {}, "changes")
    destroyed(new, vcsim, before)


def story(tree, folder):
    vcsim = Vcsim(folder)
    try:
        server = {"role": "server", "memory": 2048, "cpus": 2, "disk": 20}
        small = {f"node-{number}": {**server, "ip": f"10.20.0.{10 + number}"} for number in (1, 2, 3)}
        project, _, before = apply_and_read(tree, vcsim, "examples/vsphere-small", small, "shop-prod")
        discovered(vcsim, small, "shop-prod")
        cleared(project, vcsim, "shop-prod")
        replaced(project, vcsim, "shop-prod")
        destroyed(project, vcsim, before)
        upgraded(tree, vcsim)

        vcsim.govc("tags.category.create", "-m", "clusters")
        vcsim.govc("pool.create", "/DC0/host/DC0_C0/Resources/shop")
        full = {f"server-{number}": {"role": "server", "memory": 4096, "cpus": 4, "disk": 50, "ip": f"10.30.0.{10 + number}"} for number in (1, 2, 3)}
        full |= {f"worker-{number}": {"role": "worker", "memory": 8192, "cpus": 4, "disk": 100, "ip": None} for number in (1, 2)}
        project, _, before = apply_and_read(tree, vcsim, "examples/vsphere-full", full, "shop-prod")
        destroyed(project, vcsim, before)

        with step("examples/vsphere-iso: planned (vcsim can't create machines without a template)"):
            seen, plan = project_of(tree, vcsim, tokens := Tokens(), "examples/vsphere-iso", "null").plan()
            tokens.expect_not_in(seen, "the plan")
            equal(len(machines_of(plan)), 3, "planned machines")
        equal(len(examples("vsphere")), 3, "examples in this test")
    finally:
        vcsim.stop()
