"""Checks what a container wants to share with its node, and what is to bound it there."""

from __future__ import annotations

import ipaddress
import re

from swarmpy.core.validation.errors import Faults
from swarmpy.pb.specs_pb2 import BlockIo, ContainerSpec, HostOptions, Ulimit

NAMESPACES = {
    "ipc": {"host", "private", "shareable", "none"},
    "pid": {"host"},
    "uts": {"host"},
    "user_namespace": {"host"},
    "cgroup": {"host", "private"},
}
_SYSCTL = re.compile(r"[a-z][a-z0-9_]*([./][a-zA-Z0-9_:-]+)+")
_CPUS = re.compile(r"\d+(-\d+)?(,\d+(-\d+)?)*")
_RULE = re.compile(r"[acb] (\d+|\*):(\d+|\*) [rwm]{1,3}")


def check_host(container: ContainerSpec, faults: Faults) -> None:
    """Note what is wrong with a container's host options, and with its DNS servers."""
    if container.HasField("host"):
        _check_options(container.host, faults.under("host"))
    for server in container.dns.servers:
        try:
            ipaddress.ip_address(server)
        except ValueError:
            faults.add("dns.servers", f"has {server!r}", "an IP address", "correct it")


def _check_options(host: HostOptions, faults: Faults) -> None:
    for field, words in NAMESPACES.items():
        value = getattr(host, field)
        if value and value not in words:
            faults.add(field, f"is {value!r}", " or ".join(sorted(words)), "correct or remove it")
    for key in host.sysctls:
        if not _SYSCTL.fullmatch(key):
            faults.add("sysctls", f"has {key!r}", "a name like net.core.somaxconn", "correct it")
    for limit in host.ulimits:
        _check_ulimit(limit, faults)
    if host.cpus and not _CPUS.fullmatch(host.cpus):
        faults.add("cpus", f"is {host.cpus!r}", "numbers of CPUs like 0-3,8", "correct it")
    for rule in host.device_rules:
        if not _RULE.fullmatch(rule):
            faults.add("device_rules", f"has {rule!r}", "a rule like 'c 13:* rmw'", "correct it")
    faults.check_number("oom_score", host.oom_score, -1000, 1000)
    faults.check_number("swappiness", host.swappiness, 0, 100)
    for field in ("shm_bytes", "cpu_shares", "realtime_us", "realtime_period_us"):
        faults.check_number(field, getattr(host, field), 0, 1 << 62)
    faults.check_number("swap_bytes", host.swap_bytes, -1, 1 << 62)
    _check_block_io(host.block_io, faults.under("block_io"))


def _check_ulimit(limit: Ulimit, faults: Faults) -> None:
    if not re.fullmatch("[a-z]+", limit.name):
        faults.add("ulimits", f"has {limit.name!r}", "a name like nofile", "correct it")
    fits = limit.soft >= -1 if limit.hard == -1 else 0 <= limit.soft <= limit.hard
    if not fits:
        what = f"has {limit.name} with soft {limit.soft} and hard {limit.hard}"
        faults.add("ulimits", what, "soft up to hard, or -1 for no bound", "correct it")


def _check_block_io(block_io: BlockIo, faults: Faults) -> None:
    weights = [block_io.weight] if block_io.weight else []
    for weight in (*weights, *(one.rate for one in block_io.weights)):
        faults.check_number("weight", weight, 10, 1000)
    for _, rates in block_io.ListFields():
        for one in () if isinstance(rates, int) else rates:
            if not one.path.startswith("/dev/"):
                faults.add("path", f"is {one.path!r}", "a device like /dev/sda", "correct it")
