"""A neighbour in the admin network, without a token, takes what it can get.

neighbour.py ACT FROM TO PORT...: says "ready" and keeps it until its input ends.
"""

import socket
import ssl
import struct
import sys
import time

HELD = []


def connect(to, source):
    stream = socket.socket()
    stream.settimeout(5)
    stream.bind((source, 0))
    stream.connect(to)
    return stream


def secure(stream, protocol):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols([protocol])
    return context.wrap_socket(stream)


def send(to, source, protocol, data):
    """Sends as much as the other side takes, and keeps the connection."""
    try:
        stream = connect(to, source)
        stream = secure(stream, protocol) if protocol else stream
        HELD.append(stream)
        stream.sendall(data)
        return stream
    except OSError:
        return None


def silent(to, source):
    """A thousand connections that say nothing."""
    for _ in range(1000):
        send(to, source, None, b"")


def frames(to, source):
    """Frames that are one byte short of what was announced."""
    length = 1024 * 1024
    frame = struct.pack(">IBQ", length, 2, 1) + bytes(length - 10)
    for _ in range(300):
        send(to, source, "swarmer-join/1", frame)


def heads(to, source):
    """Headers without an end."""
    for _ in range(300):
        send(to, source, "http/1.1", b"GET / HTTP/1.1\r\nX: " + b"a" * 400_000)


def noise(to, source):
    """Calls that are refused, each with a line in the log."""
    call = struct.pack(">IBQ", 10, 2, 1) + b"\xff"
    until = time.monotonic() + 3
    while time.monotonic() < until:
        send(to, source, "swarmer-join/1", call * 1000)


def greet(to, source):
    """Somebody else, who must be served: a TLS handshake."""
    protocol = "swarmer-join/1" if to[1] == int(sys.argv[4]) else "http/1.1"
    secure(connect(to, source), protocol)


act, source, to, ports = globals()[sys.argv[1]], sys.argv[2], sys.argv[3], sys.argv[4:]
for port in ports:
    act((to, int(port)), source)
print("ready", flush=True)
sys.stdin.read()
