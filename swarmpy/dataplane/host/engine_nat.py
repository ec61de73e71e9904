"""Detects that a firewall reload has removed the Docker Engine's NAT rules. Everything blocks.

The engine creates its base rules only when it starts. Without them, containers cannot connect to
other hosts, and the engine cannot bind the ports of new ones. No process is started here.
"""

import ctypes
import json
import re
import socket
import struct
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.fingerprint import chain_rules

_HOOKS: Final = {"PREROUTING": 0, "POSTROUTING": 4}
_GET_INFO, _GET_ENTRIES = 64, 65
_INFO, _ENTRIES = struct.Struct("32s4x5I5I4xI"), struct.Struct("32sI0P")
"""ipt_getinfo and ipt_get_entries (linux/netfilter_ipv4/ip_tables.h)."""


def has_engine_rules(bridge: str = "docker0") -> bool:
    """Return whether any of the engine's firewall backends has its NAT rules. Raises OSError.

    `bridge` is one that the engine masquerades, or "" if none is known.
    """
    with closing(Netlink(NETFILTER)) as netfilter:

        def has(chain: str, name: str, legacy_name: str) -> bool:
            rules = b"".join(chain_rules(netfilter, "ip nat", chain))
            return f"{name}\0".encode() in rules or f"{legacy_name}\0".encode() in _legacy(chain)

        return (
            has("PREROUTING", "DOCKER", "addrtype")  # a legacy jump has no chain name
            and (not bridge or has("POSTROUTING", bridge, bridge))
        ) or bool(chain_rules(netfilter, "ip docker-bridges", "nat-POSTROUTING"))


def _legacy(chain: str) -> bytes:
    """Return a raw nat chain of iptables-legacy. Asking for a missing table would create it."""
    names = Path("/proc/thread-self/net/ip_tables_names")
    if not names.exists() or "nat" not in names.read_text().split():
        return b""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:

        def get(option: int, request: bytes) -> bytes:
            buffer = ctypes.create_string_buffer(request, len(request))
            size = ctypes.byref(ctypes.c_uint32(len(request)))
            if ctypes.CDLL(None, use_errno=True).getsockopt(sock.fileno(), 0, option, buffer, size):
                raise OSError(ctypes.get_errno(), "cannot read the nat table")
            return buffer.raw

        _, *offsets, size_bytes = _INFO.unpack(get(_GET_INFO, b"nat".ljust(_INFO.size, b"\0")))
        table = get(_GET_ENTRIES, _ENTRIES.pack(b"nat", size_bytes) + bytes(size_bytes))
    start, end = offsets[_HOOKS[chain] :: 5]  # hook_entry and underflow
    return table[_ENTRIES.size :][start:end]


def engine_writes_rules(proc: Path = Path("/proc")) -> bool:
    """Return whether a dockerd runs in our namespaces, and none has `iptables` turned off."""
    found = []
    for process in proc.glob("[0-9]*"):
        with suppress(OSError):  # it has exited
            if (process / "comm").read_bytes() == b"dockerd\n" and all(
                (process / name).samefile(proc / "self" / name) for name in ("ns/net", "ns/user")
            ):
                found.append(_has_iptables_option(process))
    return bool(found) and all(found)


def _has_iptables_option(process: Path) -> bool:
    argv = (process / "cmdline").read_text(errors="replace")
    if flag := re.search(r"\0--iptables=([^\0]+)", argv):
        return flag[1].lower() in {"1", "t", "true"}
    flag = re.search(r"\0--config-file[=\0]([^\0]+)", argv)
    path = flag[1] if flag else "/etc/docker/daemon.json"
    file = process / ("root" if path.startswith("/") else "cwd") / path.lstrip("/")
    with suppress(FileNotFoundError, ValueError, AttributeError):
        return json.loads(file.read_bytes()).get("iptables") is not False
    return True
