"""A company's proxy, and the Internet behind it: a webhook and a registry. It runs in a directory with certificates."""

import base64
import gzip
import hashlib
import http.server
import json
import select
import socket
import ssl
import sys
import threading

ADDRESS, PASSWORD = sys.argv[1:]
OUTSIDE = "outside.example.com"
LAYER = bytes(1024)


def record(name, line):
    with open(name, "a", encoding="utf-8") as log:
        print(line, file=log)


def descriptor(kind, content):
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    BLOBS[digest] = content
    return {"mediaType": f"application/vnd.docker.{kind}", "digest": digest, "size": len(content)}


BLOBS = {}
ROOT = {"type": "layers", "diff_ids": [descriptor("", LAYER)["digest"]]}
CONFIG = json.dumps({"architecture": "amd64", "os": "linux", "rootfs": ROOT, "history": [{}]}).encode()
MANIFEST_TYPE = "application/vnd.docker.distribution.manifest.v2+json"
MANIFEST = json.dumps(
    {
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": descriptor("container.image.v1+json", CONFIG),
        "layers": [descriptor("image.rootfs.diff.tar.gzip", gzip.compress(LAYER))],
    }
).encode()


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, status, body=b"", headers=None):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


class Proxy(Handler):
    """Admits every user who has the password."""

    def is_admitted(self):
        encoded = self.headers.get("Proxy-Authorization", "").removeprefix("Basic ")
        user, _, password = base64.b64decode(encoded).decode().partition(":")
        if password != PASSWORD:
            self.respond(407, headers={"Proxy-Authenticate": 'Basic realm="company"'})
            return False
        record("proxy.log", f"{user} {self.command} {self.path}")
        return True

    def do_GET(self):
        if self.is_admitted():
            self.respond(404)

    def do_CONNECT(self):
        if not self.is_admitted():
            return
        name, port = self.path.rsplit(":", 1)
        if name != OUTSIDE:
            self.respond(403)
            return
        with socket.create_connection(("127.0.0.1", int(port))) as far:
            self.send_response(200)
            self.end_headers()
            other = {far: self.connection, self.connection: far}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)


class Internet(Handler):
    """Like Docker Hub, the registry demands a token even from anonymous clients."""

    def do_POST(self):
        record("alerts.log", self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.respond(204)

    def do_GET(self):
        if self.path.startswith("/token"):
            self.respond(200, b'{"token": "anonymous"}')
        elif self.headers["Authorization"] != "Bearer anonymous":
            self.respond(401, headers={"WWW-Authenticate": f'Bearer realm="https://{OUTSIDE}/token",service="hub"'})
        elif "/manifests/" in self.path:
            digest = descriptor("", MANIFEST)["digest"]
            self.respond(200, MANIFEST, {"Content-Type": MANIFEST_TYPE, "Docker-Content-Digest": digest})
        else:
            self.respond(200, BLOBS.get(self.path.rsplit("/", 1)[1], b""))

    def do_HEAD(self):
        self.do_GET()


threading.Thread(target=http.server.ThreadingHTTPServer((ADDRESS, 3128), Proxy).serve_forever).start()
server = http.server.ThreadingHTTPServer(("127.0.0.1", 443), Internet)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("server.pem", "server.key")
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
