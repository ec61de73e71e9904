"""Finds loopback addresses that are free for both UDP and TCP."""

import itertools
import os
import socket

_HOSTS = itertools.count()


def free_address() -> str:
    """Return a host:port that is free for both TCP and UDP.

    No outgoing connection takes an ephemeral port on this IP address, so it stays free until used.
    """
    number = next(_HOSTS)
    host = f"127.{64 + os.getpid() % 128}.{number // 200 % 200}.{1 + number % 200}"
    for _ in range(100):
        with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagram:
            stream.bind((host, 0))
            port = stream.getsockname()[1]
            try:
                datagram.bind((host, port))
            except OSError:
                continue
            return f"{host}:{port}"
    raise AssertionError("no port is free")
