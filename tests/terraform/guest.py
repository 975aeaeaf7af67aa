"""An emulated machine, and its isolated network with two servers in namespaces."""

import shlex
import subprocess
import threading
import time
from http.server import ThreadingHTTPServer

from hosts import METADATA, Host, Metadata
from project import ROOT, run
from timeline import Failed

BOOTS_WITHIN = 1200
MAC = "02:00:00:00:01:01"
TAP = "tap,id=site,ifname=guest,script=no,downscript=no"
OVMF = "/usr/share/OVMF/OVMF_{}.fd"


def mortal(*arguments, **options):
    """Starts a process that ends with the test."""
    return subprocess.Popen(["setpriv", "--pdeathsig", "KILL", "--", *map(str, arguments)], **options)


class InstanceMetadata(Metadata):
    """Adds what cloud-init reads: dated versions, listings of directories, and the user data."""

    def do_GET(self):
        path = self.path.split("/", 2)[-1]
        files = self.server.files if self.client_address[0] == self.server.guest else {}
        directory = path.rstrip("/") + "/"
        below = [name.removeprefix(directory).partition("/") for name in files if name.startswith(directory)]
        listing = "\n".join(sorted({name + slash for name, slash, _ in below}))
        if self.headers.get("x-aws-ec2-metadata-token") != self.token or not (path in files or listing):
            return super().do_GET()
        body = files.get(path, listing)
        body = body.encode() if isinstance(body, str) else body
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return self.wfile.write(body)


class Server(Host):
    """An agent without Docker, which saves the CPU time for the emulated machine."""

    def __init__(self, site, instance, address, configuration):
        self.configuration = configuration
        super().__init__(site, {"InstanceId": instance, "PrivateIpAddress": address})

    def file(self):
        return f"{self.configuration.rstrip()}\ndata_dir: {self.folder / 'data'}\ndocker: {{enabled: false}}\n"


class Site:
    """The bridge, with these addresses. It is in the test's own network namespace, and leads nowhere."""

    def __init__(self, folder, *addresses, aws=""):
        self.folder, self.aws, self.prefix = folder, aws, addresses[0].split("/")[1]
        self.servers, self.metadata, self.dhcp = [], None, None
        run(["ip", "link", "add", "vpc", "address", "02:00:00:00:00:01", "up", "type", "bridge"])
        run(["ip", "tuntap", "add", "guest", "mode", "tap"])
        run(["ip", "link", "set", "guest", "master", "vpc", "up"])
        for address in addresses:
            run(["ip", "addr", "add", address, "dev", "vpc"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for server in self.servers:
            server.stop()
        if self.metadata:
            self.metadata.shutdown()
            self.dhcp.kill()
        for link in ("guest", "vpc"):
            run(["ip", "link", "delete", link])

    def add_server(self, instance, address, configuration):
        self.servers.append(Server(self, instance, address, configuration))

    def imitate_ec2(self, region, instances, address, subnet, files):
        """Starts a router, a DHCP server and a metadata service for the guest at this address."""
        router = next(subnet.hosts())
        run(["ip", "addr", "add", f"{router}/{subnet.prefixlen}", "dev", "vpc"])
        run(["ip", "addr", "add", f"{METADATA}/32", "dev", "vpc"])
        run(["sysctl", "-q", "net.ipv4.ip_forward=1"])
        self.metadata = ThreadingHTTPServer((METADATA, 80), InstanceMetadata)
        self.metadata.region, self.metadata.instances = region, instances
        self.metadata.guest, self.metadata.files = address, files
        threading.Thread(target=self.metadata.serve_forever, daemon=True).start()
        options = (
            f"--no-daemon --conf-file=/dev/null --port=0 --interface=vpc --leasefile-ro --dhcp-host={MAC},{address} "
            f"--dhcp-range={router},static,{subnet.netmask} --dhcp-option=option:router,{router}"
        )
        self.dhcp = mortal("/usr/sbin/dnsmasq", *options.split(), stderr=subprocess.DEVNULL)


class Guest:
    """One boot of a machine with 1 GiB. `options` are QEMU's, and name files relative to `folder`."""

    def __init__(self, folder, address, options, port=22):
        self.folder, self.address, self.port = folder, address, port
        basics = "-accel tcg -smp 1 -m 1024 -nodefaults -vga std -display none -device virtio-rng-pci"
        self.process = mortal("qemu-system-x86_64", *shlex.split(f"{basics} {options}"), cwd=folder)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind and self.process.poll() is None:
            log = self.ssh("admin", "sudo journalctl --boot --lines 60 --no-hostname")
            print(log.stdout, log.stderr)
        self.process.kill()
        self.process.wait()

    def ssh(self, user, command, *options, given=None):
        settings = ["BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ConnectTimeout=60"]
        options = options or ["-q", "-i", self.folder / "key"]
        arguments = ["ssh", "-F", "none", "-p", str(self.port), *(f"-o{setting}" for setting in settings), *options]
        ended = subprocess.run([*arguments, f"{user}@{self.address}", command], input=given, capture_output=True)
        ended.stdout, ended.stderr = ended.stdout.decode(), ended.stderr.decode()
        return ended

    def run(self, script, given=None):
        """Runs a script as root, and returns its output."""
        ended = self.ssh("admin", f"sudo sh -ec {shlex.quote(script)}", given=given)
        if ended.returncode:
            raise Failed(f"{script} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}")
        return ended.stdout.strip()

    def accepts_vagrants_key(self, user):
        """A server reports that it accepts a public key before the client needs the private one."""
        log = self.ssh(user, "true", "-v", "-oIdentitiesOnly=yes", "-i", ROOT / "packer/vagrant.pub").stderr
        if "Offering public key" not in log:
            raise Failed(log[-500:])
        return "Server accepts key" in log

    def wait(self, look):
        end = time.monotonic() + BOOTS_WITHIN
        while True:
            try:
                return look()
            except Failed:
                if time.monotonic() > end or self.process.poll() is not None:
                    raise
                time.sleep(5)

    def power_off(self):
        self.ssh("admin", "sudo systemctl poweroff")
        self.process.wait(300)


def uefi(folder, secure_boot):
    """Returns QEMU's options for this firmware."""
    suffix = "_4M.ms" if secure_boot else "_4M"
    run(["cp", OVMF.format("VARS" + suffix), folder / "variables"])
    return (
        f"-drive if=pflash,format=raw,readonly=on,file={OVMF.format('CODE' + suffix)} "
        "-drive if=pflash,format=raw,file=variables -machine q35,smm=on "
        + ("-global driver=cfi.pflash01,property=secure,value=on" if secure_boot else "")
    )
