"""Calls real gRPC servers through the proxy, and prints the results as JSON.

Usage: grpc_calls.py SWARMER DIRECTORY, in a network namespace of its own.
"""

import json
import queue
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

SWARMER, DIRECTORY = sys.argv[1], Path(sys.argv[2])
LARGE = b"x" * 3_000_000


def refuse(request, context):
    context.set_trailing_metadata([("reason", "sold out")])
    context.abort(grpc.StatusCode.FAILED_PRECONDITION, "no stock")


def start_server(keys):
    """Returns the server, its h2c port and its TLS port."""
    methods = {
        "Echo": grpc.unary_unary_rpc_method_handler(lambda request, context: request),
        "Chat": grpc.stream_stream_rpc_method_handler(lambda requests, context: requests),
        "Refuse": grpc.unary_unary_rpc_method_handler(refuse),
    }
    server = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("Shop", methods)])
    credentials = grpc.ssl_server_credentials([(keys["key"].encode(), keys["chain"].encode())])
    ports = (
        server.add_insecure_port("127.0.0.1:0"),
        server.add_secure_port("127.0.0.1:0", credentials),
    )
    server.start()
    return server, *ports


def create_keys():
    options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=rpc.test"
    files = "-addext subjectAltName=DNS:*.rpc.test -keyout key -out chain"
    subprocess.run(
        ["openssl", *options.split(), *files.split()],
        cwd=DIRECTORY,
        check=True,
        capture_output=True,
    )
    return {name: (DIRECTORY / name).read_text() for name in ("key", "chain")}


def start_proxy(keys, sites):
    """Returns the reports that the proxy sends to its agent. `sites` maps a name to its protocol and port."""
    path = str(DIRECTORY / "socket")
    subprocess.Popen([SWARMER, "proxy", "serve", "--socket", path], stdout=subprocess.DEVNULL)
    agent, deadline = socket.socket(socket.AF_UNIX), time.monotonic() + 30
    while agent.connect_ex(path) and time.monotonic() < deadline:
        time.sleep(0.02)
    agent.settimeout(30)
    routes = [
        {
            "id": name,
            "name": name,
            "protocol": protocol,
            "places": [{"host": f"{name}.rpc.test", "path": ""}],
        }
        for name, (protocol, _) in sites.items()
    ]
    messages = [
        {"certificate": ["*.rpc.test", keys]},
        {"instances": {name: [f"127.0.0.1:{port}"] for name, (_, port) in sites.items()}},
        {"sites": routes},
        {"serve": {"web": True, "trusted": []}},
    ]
    agent.sendall("".join(json.dumps(message) + "\n" for message in messages).encode())
    reports = map(json.loads, agent.makefile())
    next(report for report in reports if 443 in report["open"])
    return reports


def connect(keys, name):
    options = [
        ("grpc.ssl_target_name_override", f"{name}.rpc.test"),
        ("grpc.enable_http_proxy", 0),
    ]
    return grpc.secure_channel("127.0.0.1:443", grpc.ssl_channel_credentials(keys["chain"].encode()), options)


def failure(channel, method):
    try:
        channel.unary_unary(f"/Shop/{method}")(b"", timeout=20)
    except grpc.RpcError as error:
        return [
            error.code().name,
            error.details(),
            dict(error.trailing_metadata()).get("reason"),
        ]
    return None


def chat(channel):
    """Sends each message only after the previous one was answered."""
    requests, answers = queue.Queue(), []
    call = channel.stream_stream("/Shop/Chat")(iter(requests.get, None), timeout=20)
    for message in (b"one", b"two"):
        requests.put(message)
        answers.append(next(call).decode())
    requests.put(None)
    return [*answers, *call, call.code().name]


def main():
    keys = create_keys()
    server, plain, tls = start_server(keys)
    reports = start_proxy(
        keys,
        {"h2c": ("h2c", plain), "https": ("https", tls), "unlabelled": ("http", plain)},
    )
    results = {}
    for name in ("h2c", "https"):
        channel = connect(keys, name)
        is_echoed = channel.unary_unary("/Shop/Echo")(LARGE, timeout=20) == LARGE
        results[name] = {
            "large": is_echoed,
            "chat": chat(channel),
            "refused": failure(channel, "Refuse"),
        }
    for name in ("unknown", "unlabelled"):
        results[name] = failure(connect(keys, name), "Echo")
    results["problem"] = next(report for report in reports if report["troubles"])["troubles"][0]["service"][1]
    print(json.dumps(results))
    server.stop(0)


main()
