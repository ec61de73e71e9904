"""The kernel parameters that the data plane depends on. Everything here blocks.

udev applies the host's defaults to each new interface, and `sysctl --system` resets the others, so
callers set them again with every repair.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import structlog

from swarmpy.dataplane.nftables.routes import PROC, set_sysctl
from swarmpy.dataplane.nftables.skeleton import TUNNEL
from swarmpy.dataplane.overlay.task_port_rules import ENCRYPTED_INTERFACE, PLAIN_INTERFACE
from swarmpy.pb.dispatcher_pb2 import WrongSysctl

log = structlog.get_logger()

FORWARDING: Final = {"ipv4/ip_forward": "1"}
IPVS: Final = {**FORWARDING, "ipv4/vs/conntrack": "1", "ipv4/vs/expire_nodest_conn": "1"}
BY_DATA_PLANE: Final[Mapping[str, Mapping[str, str]]] = {"nftables": FORWARDING, "ipvs": IPVS}
STRICT, LOOSE = "1", "2"
"""Values of rp_filter. The higher of an interface's value and that of "all" applies."""


def of_tunnel(interface: str, *, carries_ipv6: bool = False) -> Mapping[str, str]:
    """Return a tunnel's parameters. Its packets have sources that are routed elsewhere."""
    return {
        f"ipv6/conf/{interface}/disable_ipv6": "0" if carries_ipv6 else "1",
        f"ipv6/conf/{interface}/accept_ra": "0",
        f"ipv4/conf/{interface}/rp_filter": LOOSE,
    }


def restore(wanted: Mapping[str, str]) -> bool:
    """Set the parameters that exist and have another value. Return whether any was changed."""
    is_changed = False
    for name, value in wanted.items():
        if (found := read(name)) not in {None, value} and set_sysctl(name, value):
            log.info("sysctl_set", name=_dotted(name), value=value, was=found)
            is_changed = True
    return is_changed


def read(name: str) -> str | None:
    """Return a parameter of this network namespace, or None if it does not exist."""
    try:
        with open(f"{PROC}/{name}", "rb", buffering=0) as file:  # noqa: PTH123  faster than pathlib
            return file.read(64).decode().strip()
    except OSError:
        return None


def wrong_sysctls(data_plane: str) -> Iterator[WrongSysctl]:
    """Yield the parameters that currently break this data plane or the tunnels between nodes."""
    for name, expected in BY_DATA_PLANE.get(data_plane, {}).items():
        if (value := read(name)) is not None and value != expected:
            yield WrongSysctl(name=_dotted(name), value=value, expected=expected)
    for interface in (TUNNEL, PLAIN_INTERFACE, ENCRYPTED_INTERFACE):
        name = f"ipv4/conf/{interface}/rp_filter"
        value = read(name)
        if value is not None and max(value, read("ipv4/conf/all/rp_filter") or "") == STRICT:
            yield WrongSysctl(name=_dotted(name), value=value, expected=LOOSE)


def _dotted(name: str) -> str:
    return f"net.{name.replace('/', '.')}"
