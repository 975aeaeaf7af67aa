"""Usage: delay.py SECONDS FAR_PORTS NEAR_PORTS, with commas between the ports.

Runs on a lab's switch, and delivers the frames from and to the far ports late. The switch itself must drop them.
Not every kernel has netem.
"""

import collections
import contextlib
import selectors
import socket
import sys
import time

SOL_PACKET = 263
# With this header, frames keep their segmentation and checksum offloads.
PACKET_VNET_HDR = 15
ETH_P_ALL = 3


def main():
    delay = float(sys.argv[1])
    far, near = ([port for port in ports.split(",") if port] for ports in sys.argv[2:4])
    selector = selectors.DefaultSelector()
    sockets = {}
    for port in far + near:
        sockets[port] = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        sockets[port].setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
        sockets[port].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        sockets[port].bind((port, ETH_P_ALL))
        selector.register(sockets[port], selectors.EVENT_READ, port)
    print("ready", flush=True)
    in_flight = collections.deque()
    while True:
        wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
        for key, _ in selector.select(wait):
            frame, (_, _, kind, *_) = sockets[key.data].recvfrom(1 << 17)
            if kind != socket.PACKET_OUTGOING:
                in_flight.append((time.monotonic() + delay, key.data, frame))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, source, frame = in_flight.popleft()
            # Like a hub, this leaves it to the machines to discard the frames of others.
            for target in far + near if source in far else far:
                if target != source:
                    with contextlib.suppress(OSError):
                        sockets[target].send(frame)


main()
