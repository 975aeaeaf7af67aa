#!/usr/bin/env python3
"""platforms.py IMAGES [ec2|vsphere|virtualbox|proxmox]...: boots the AMI, the OVA, the box and the disk in QEMU.

Each machine is the third server of a cluster, and gets what Terraform has sent to the platform's simulator.
"""

import base64
import io
import json
import os
import shutil
import socket
import sys
import tarfile
from ipaddress import ip_network
from pathlib import Path

import aws_story
import hosts
import vsphere_story
from aws_look import Look
from guest import MAC, TAP, Guest, Site, uefi
from node_file import decoded, file_of
from project import ROOT, Tokens, Tree, run, swarmer
from simulators import Moto, Vcsim
from timeline import Failed, equal, expect, fail, say, step

# Linux enables slow mitigations on newer models.
CPU = "-cpu Opteron_G2"
DISKS = (
    "-drive if=none,id=root,cache=unsafe,snapshot=on,{root} -drive if=none,id=data,cache=unsafe,format=raw,file=data"
)
BUILD = """
mkdir /root/build && cd /root/build
echo '{services: {app: {build: .}}}' >compose.yaml
echo 'FROM busybox:test' >Dockerfile
echo 'RUN ["/busybox", "dd", "if=/dev/zero", "of=/dev/null", "bs=900M", "count=1"]' >>Dockerfile
docker run --detach --name bystander busybox:test /busybox sleep 9999
! swarmer up --yes 2>&1
"""


def with_key(folder, text):
    """Adds the test's SSH key to a servers.yml."""
    return f"{text}ssh_authorized_keys: [{(folder / 'key.pub').read_text().strip()}]\n"


def import_busybox(guest):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as files:
        files.add(shutil.which("busybox"), "busybox")
    guest.run("docker import - busybox:test", archive.getvalue())


def check_node(guest, site, domain, is_box=False):
    with step("the machine joins the two servers, and becomes healthy"):
        guest.wait(lambda: site.servers[0].swarmer("status", "--wait-healthy", "--nodes", "3", "--timeout", "1m"))
        guest.wait(lambda: equal(guest.run("docker info -f {{.Swarm.LocalNodeState}}"), "active", "its Swarm"))
    with step(f"a container resolves registry.service.{domain}"):
        import_busybox(guest)
        lookup = f"docker run --rm busybox:test /busybox nslookup -type=a registry.service.{domain}"
        guest.wait(lambda: expect(f"Address: {guest.address}" in (answer := guest.run(lookup)), answer))
    with step("only a box accepts Vagrant's key, and no unit has failed"):
        accepting = [user for user in ("vagrant", "admin", "root") if guest.accepts_vagrants_key(user)]
        equal(accepting, ["vagrant"] if is_box else [], "the users who accept the key")
        # VMware's service cannot run without its hypervisor.
        failed = guest.run("systemctl --failed --no-legend --plain | sed /^open-vm-tools/d")
        equal(failed, "", "failed units")
        equal(guest.run("systemctl show --value -p NRestarts swarmer-console@ttyS0"), "0", "restarts of the console")


def upload_ami(moto, disk, folder):
    """Uploads the disk, and downloads the AMI's snapshot as `root`. moto does not record which one the AMI has."""
    environment = {**moto.environment, "AWS_ENDPOINT_URL": moto.url}
    ami = run([sys.executable, ROOT / "packer/ami.py", disk, "--region", moto.REGION], environment=environment).strip()
    ebs = moto.client("ebs")
    [image] = moto.client("ec2").describe_images(ImageIds=[ami])["Images"]
    equal(image["Architecture"], "x86_64", "the AMI's CPU")
    described = [{"Name": "description", "Values": [image["Name"]]}]
    [snapshot] = moto.client("ec2").describe_snapshots(Filters=described)["Snapshots"]
    blocks = ebs.list_snapshot_blocks(SnapshotId=snapshot["SnapshotId"])["Blocks"]
    with open(folder / "root", "wb") as root:
        for block in sorted(blocks, key=lambda block: block["BlockIndex"]):
            root.write(ebs.get_snapshot_block(SnapshotId=snapshot["SnapshotId"], **block)["BlockData"].read())
    run(["qemu-img", "compare", "-F", "raw", disk, folder / "root"])
    return ami


def ec2(tree, images, folder):
    moto = Moto(folder)
    look = Look(moto)
    with step("the disk is uploaded as an AMI"):
        ami = upload_ami(moto, images / "image.qcow2", folder)
    with step("Terraform starts three instances in a network that is part of Docker's address pool"):
        project = aws_story.project_of(tree, moto, "examples/aws-small", {"server_token": Tokens().server})
        project.edit("servers.yml", "admin_network: 10.20.0.0/16\n", with_key(folder, "admin_network: 172.16.0.0/16\n"))
        project.edit("main.tf", 'bastion = { kind = "ssm" }', "registry_bucket = false")
        project.apply()
    instances = [instance for _, instance in sorted(look.by_name("shop-prod").items())]
    equal({instance["ImageId"] for instance in instances}, {ami}, "the instances' AMI")

    def user_data(instance):
        attribute = look.ec2.describe_instance_attribute(InstanceId=instance["InstanceId"], Attribute="userData")
        return attribute["UserData"]["Value"]

    own = instances[2]
    address = own["PrivateIpAddress"]
    subnet = ip_network(look.ec2.describe_subnets(SubnetIds=[own["SubnetId"]])["Subnets"][0]["CidrBlock"])
    files = {
        "user-data": base64.b64decode(user_data(own)),
        "dynamic/instance-identity/document": json.dumps({"region": moto.REGION, "instanceId": own["InstanceId"]}),
        "meta-data/instance-id": own["InstanceId"],
        "meta-data/local-hostname": own["PrivateDnsName"],
        "meta-data/placement/availability-zone": own["Placement"]["AvailabilityZone"],
        f"meta-data/network/interfaces/macs/{MAC}/device-number": "0",
        f"meta-data/network/interfaces/macs/{MAC}/local-ipv4s": address,
        f"meta-data/network/interfaces/macs/{MAC}/subnet-ipv4-cidr-block": str(subnet),
    }
    # The unwritten blocks of an encrypted EBS volume are random.
    with open(folder / "data", "r+b") as data:
        data.write(os.urandom(1 << 20))
        data.seek(-1 << 20, os.SEEK_END)
        data.write(os.urandom(1 << 20))
    aws = f"http://172.16.255.254:{moto.port}"
    drop_in = base64.b64encode(f"[Service]\nEnvironment=AWS_ENDPOINT_URL={aws}\n".encode()).decode()
    uuid = "ec2e1916-9099-7caf-fd21-012345abcdef"
    options = f"""
        {CPU} {uefi(folder, secure_boot=False)} -uuid {uuid} -serial file:console
        -smbios 'type=1,manufacturer=Amazon EC2,serial={uuid}' -smbios 'type=3,asset=Amazon EC2'
        -smbios type=11,value=io.systemd.credential.binary:systemd.unit-dropin.swarmer.service={drop_in}
        {DISKS.format(root="format=raw,file=root")} -netdev {TAP} -device virtio-net-pci,netdev=site,mac={MAC}
        -device nvme-subsys,id=paths,nqn=data -device nvme,id=path,serial=data,subsys=paths
        -device nvme-ns,drive=data,bus=path -device nvme,serial=root,drive=root,bootindex=0
    """
    with Site(folder, "172.16.255.254/16", aws=aws) as site:
        ids = {instance["PrivateIpAddress"]: instance["InstanceId"] for instance in instances}
        site.imitate_ec2(moto.REGION, ids, address, subnet, files)
        for instance in instances[:2]:
            site.add_server(instance["InstanceId"], instance["PrivateIpAddress"], file_of(decoded(user_data(instance))))
        with Guest(folder, address, options) as guest:
            check_node(guest, site, "prod.shop")
            bridge = guest.run("docker network inspect docker_gwbridge -f '{{(index .IPAM.Config 0).Subnet}}'")
            expect(not ip_network(bridge).overlaps(ip_network("172.16.0.0/16")), f"Docker's bridge has {bridge}")
    moto.stop()


def add_guestinfo(folder, settings):
    """QEMU has no guestinfo, so this copy of the root gets a fake of VMware's program, with the VM's settings."""
    run(["qemu-img", "convert", "-O", "raw", folder / "root.vmdk", folder / "root"])
    fake = (ROOT / "tests/fakes/vmware-rpctool").read_text().replace("set -u", "set -u; GUESTINFO=/mnt")
    (folder / "vmware-rpctool").write_text(fake)
    (folder / "vmware-rpctool").chmod(0o755)
    commands = ["cd /usr/bin", "rm vmware-rpctool", "write vmware-rpctool vmware-rpctool", "cd /mnt"]
    for key, value in settings.items():
        if key.startswith("guestinfo."):
            (folder / key).write_text(value)
            commands.append(f"write {key} {key.removeprefix('guestinfo.')}")
    run(["/usr/sbin/debugfs", "-w", "-f", "-", f"root?offset={18 << 20}"], folder, given="\n".join(commands))


def vsphere(tree, images, folder):
    vcsim, tokens = Vcsim(folder), Tokens()
    with step("govc imports the OVA as a template, and Terraform clones it"):
        network = {"Name": "NAT", "Network": "VM Network"}
        template = {"MarkAsTemplate": True, "DiskProvisioning": "thin", "NetworkMapping": [network]}
        (folder / "template.json").write_text(json.dumps(template))
        place = ["-pool", "DC0_C0/Resources", "-ds", "LocalDS_0"]
        vcsim.govc("import.ova", *place, "-options", folder / "template.json", "-name", "ours", images / "image.ova")
        project = vsphere_story.project_of(tree, vcsim, tokens, "examples/vsphere-small", '"ours"')
        project.edit("servers.yml", "interface: eth0\n", with_key(folder, "interface: eth0\n"))
        project.apply()
        settings = [vcsim.extra_config(machine) for _, machine in sorted(vcsim.machines("shop-prod").items())]
        vcsim.stop()
    run(["tar", "-xf", images / "image.ova"], folder)
    add_guestinfo(folder, settings[2])
    options = f"""
        {CPU},-hypervisor -machine pc,vmport=off {DISKS}
        -smbios 'type=1,manufacturer=VMware,, Inc.,product=VMware Virtual Platform'
        -device pvscsi -device scsi-hd,drive=root,bootindex=0 -device scsi-hd,drive=data
        -netdev {TAP} -device vmxnet3,netdev=site,mac={MAC}
    """
    with Site(folder, "10.20.0.1/24") as site:
        for number, own in enumerate(settings[:2], 1):
            configuration = file_of(decoded(own["guestinfo.userdata"]))
            configuration = configuration.replace("guestinfo:swarmer.token", own["guestinfo.swarmer.token"])
            site.add_server(f"vsphere-{number}", f"10.20.0.1{number}", configuration)
        identity = "hostname; cat /etc/machine-id /var/lib/swarmer/node.json /etc/swarmer/*; docker images --quiet"
        saved = "/data/identity/configuration.tar"
        with Guest(folder, "10.20.0.13", options.format(root="format=raw,file=root")) as guest:
            check_node(guest, site, "prod.shop")
            with step("the token is erased, and is not in the saved configuration, which only root can read"):
                equal(guest.run("cat /mnt/swarmer.token"), "", "the token in guestinfo")
                tokens.expect_not_in(guest.run(f"tar -xOf {saved}"), "the saved configuration")
                equal(guest.run(f"stat -c '%a %U' {saved}"), "600 root", "its mode")
            before = guest.run(identity)
            guest.power_off()
        say("the OVA's own disk boots without user data")
        with Guest(folder, "10.20.0.13", options.format(root="format=vmdk,file=root.vmdk")) as guest:
            equal(guest.wait(lambda: guest.run(identity)), before, "the node")
            check_node(guest, site, "prod.shop")
            with step("new user data replaces the saved configuration"):
                guest.run("mkdir -p /var/lib/cloud/instance; echo new >/var/lib/cloud/instance/user-data.txt")
                guest.run("echo '# new' >>/etc/swarmer/swarmer.yaml; /usr/lib/swarmer/saved-configuration")
                equal(guest.run(f"tar -xOf {saved} etc/swarmer/swarmer.yaml | tail -n 1"), "# new", "the last line")


def virtualbox(_tree, images, folder):
    run(["tar", "-xf", images / "virtualbox.box"], folder)
    (folder / "servers.yml").write_text(with_key(folder, (ROOT / "vagrant/servers.yml").read_text()))
    (folder / "token").write_text(Tokens().server)
    seed = ["cloud-init", "--token-file", "token"]
    swarmer(*seed, "node-3", "--iso", "seed", folder=folder)
    machine = f"""
        {CPU} -smbios 'type=1,manufacturer=innotek GmbH,product=VirtualBox'
        {DISKS.format(root="format=vmdk,file=root.vmdk")}
        -device ahci,id=sata -device ide-hd,drive=root,bus=sata.0,bootindex=0
        -netdev user,id=nat,restrict=on,hostfwd=tcp:127.0.0.1:2222-:22 -device e1000,netdev=nat
    """
    options = f"""
        {machine} {uefi(folder, secure_boot=True)} -device ide-hd,drive=data,bus=sata.1
        -drive if=none,id=seed,media=cdrom,file=seed -device ide-cd,drive=seed,bus=sata.2
        -netdev {TAP} -device e1000,netdev=site,mac={MAC}
    """
    with Site(folder, "192.168.101.1/24") as site, Guest(folder, "192.168.101.103", options) as guest:
        for number in (1, 2):
            configuration = file_of(swarmer(*seed, f"node-{number}", folder=folder))
            site.add_server(f"vbox-{number}", f"192.168.101.10{number}", configuration)
        check_node(guest, site, "dev.vagrant", is_box=True)
        equal(guest.run("od -An -j4 -tu1 /sys/firmware/efi/efivars/SecureBoot-*"), "1", "Secure Boot")
        check_load(guest)
    with step("without a seed and a data disk, Vagrant can log in"), Guest(folder, "127.0.0.1", machine, 2222) as guest:
        expect(guest.wait(lambda: guest.accepts_vagrants_key("vagrant")), "the key is refused")


def ask_guest_agent(folder, command, expected="return"):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(300)
        connection.connect(str(folder / "agent"))
        connection.sendall(json.dumps({"execute": command}).encode())
        answer = json.loads(connection.makefile().readline())
    expect(expected in answer, f"the guest agent answers {command} with {answer}")
    return answer[expected]


def proxmox(_tree, images, folder):
    servers = ", ".join(f"{{name: node-{number}, ip: 192.168.50.1{number}}}" for number in (1, 2, 3))
    cluster = f"stack: home\ndc: lab\nadmin_network: 192.168.50.0/24\nservers: [{servers}]\n"
    own = "cloud_config: {packages: [vim], write_files: [{path: /etc/sysctl.d/99-own.conf, content: vm.swappiness=7}]}"
    (folder / "servers.yml").write_text(with_key(folder, f"{cluster}{own}\n"))
    (folder / "token").write_text(Tokens().server)
    snippet = ["cloud-init", "--token-file", "token"]
    subnet = {"type": "static", "address": "192.168.50.13", "netmask": "255.255.255.0", "gateway": "192.168.50.1"}
    card = {"type": "physical", "name": "eth0", "mac_address": MAC, "subnets": [subnet]}
    drive = {
        "user-data": swarmer(*snippet, "node-3", folder=folder),
        "meta-data": "instance-id: pve\n",
        "network-config": json.dumps({"version": 1, "config": [card]}),
    }
    for name, text in drive.items():
        (folder / name).write_text(text)
    run(["xorrisofs", "-quiet", "-J", "-R", "-V", "cidata", "-o", "seed", *drive], folder)
    # This controller is the default of `qm create`.
    options = f"""
        {CPU} {DISKS.format(root=f"format=qcow2,file={images / 'image.qcow2'}")} -serial file:console
        -device lsi -device scsi-hd,drive=root,bootindex=0 -device scsi-hd,drive=data
        -drive if=none,id=seed,media=cdrom,file=seed -device ide-cd,drive=seed,bus=ide.1
        -chardev socket,id=agent,path=agent,server=on,wait=off -device virtio-serial
        -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0
        -netdev {TAP} -device virtio-net-pci,netdev=site,mac={MAC}
    """
    with Site(folder, "192.168.50.1/24") as site, Guest(folder, "192.168.50.13", options) as guest:
        for number in (1, 2):
            configuration = file_of(swarmer(*snippet, f"node-{number}", folder=folder))
            site.add_server(f"pve-{number}", f"192.168.50.1{number}", configuration)
        check_node(guest, site, "lab.home")
        with step("a sysctl from the user data applies, and the console names an ignored key"):
            equal(guest.run("cat /proc/sys/vm/swappiness"), "7", "vm.swappiness")
            expect("keys: packages." in (screen := guest.run("swarmer console --once")), screen)
        with step("the guest agent freezes the data disk for a backup, and the node goes on"):
            expect(ask_guest_agent(folder, "guest-fsfreeze-freeze") > 0, "no filesystem is frozen")
            ask_guest_agent(folder, "guest-fsfreeze-thaw")
            guest.wait(lambda: guest.run("touch /data/thawed; swarmer status --wait-healthy --nodes 3 --timeout 1m"))
        with step("a node with a replicated volume refuses the freeze"):
            guest.run("modprobe drbd && drbdsetup new-resource test && drbdsetup new-minor test 999 0")
            expect("hook" in (error := ask_guest_agent(folder, "guest-fsfreeze-freeze", "error"))["desc"], error)
            equal(ask_guest_agent(folder, "guest-fsfreeze-status"), "thawed", "the filesystems")
            guest.run("drbdsetup down test")
        with step("invalid user data does not replace the saved configuration"):
            guest.run("echo 'exspect: 3' >>/etc/swarmer/swarmer.yaml; /usr/lib/swarmer/saved-configuration")
            guest.run("swarmer config check")
            expect("exspect" in (screen := guest.run("swarmer console --once")), screen)
        with step("a token that has lost a character does not either"):
            guest.run("sed -i 's/swarmer-server-./swarmer-server-/' /etc/swarmer/swarmer.yaml")
            guest.run("/usr/lib/swarmer/saved-configuration; swarmer agent --check")
            expect("39 characters" in " ".join((screen := guest.run("swarmer console --once")).split()), screen)


def check_load(guest):
    """Only a whole machine has systemd's cgroup driver, and memory of its own."""
    with step("the units keep their memory and CPU share, and a build that fills the memory fails alone"):
        equal(guest.run("docker info -f '{{.CgroupDriver}} {{.CgroupVersion}}'"), "systemd 2", "the cgroup driver")
        units = ". swarmer.service docker.service containerd.service"
        files = " ".join(f"{unit}/memory.low {unit}/cpu.weight" for unit in units.split())
        shares = guest.run(f"cd /sys/fs/cgroup/system.slice; cat {files}")
        equal(list(map(int, shares.split())), [240 << 20, 100, 64 << 20, 1000, 96 << 20, 1000, 48 << 20, 1000], units)
        output = guest.run(BUILD)
        expect("ran out of memory" in output and "--build-local" in output, output)
        expect("killed a build step" in guest.run("journalctl --boot -u swarmer"), "the kernel has killed the step")
        equal(guest.run("docker ps --format {{.Names}}"), "bystander", "the running containers")


def main():
    if hosts.missing():
        fail(f"the test needs {hosts.missing()}")
    hosts.enter()
    platforms = {"ec2": ec2, "vsphere": vsphere, "virtualbox": virtualbox, "proxmox": proxmox}
    tree = Tree()
    try:
        for name in sys.argv[2:] or platforms:
            print(f"\n  {name}")
            folder = tree.folder / name
            folder.mkdir()
            run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "test", "-f", folder / "key"])
            run(["truncate", "--size", "4G", folder / "data"])
            platforms[name](tree, Path(sys.argv[1]), folder)
        say("passed")
    except Failed as error:
        fail(error)
    finally:
        tree.close()


if __name__ == "__main__":
    main()
