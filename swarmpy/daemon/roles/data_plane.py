"""Selects a node's data plane: nftables, IPVS or the userspace mesh router.

The kernel's tables are shared by the whole network namespace, so only one node in it can use them.
Nodes that share a host publish ports on separate addresses and use the mesh router.
"""

import contextlib
import ipaddress
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from swarmpy.daemon.roles.backends import needs_overlays, overlay_unsupported_reason
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.host import bridge_filter
from swarmpy.dataplane.nftables.kernel import NftablesKernel, check_nftables
from swarmpy.dataplane.nftables.router import KernelBackend, NftablesRouter
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.interfaces import Clock, DataPlane, Disk
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.system import linux
from swarmpy.traffic.protocol import ProxyKind

log = structlog.get_logger()

NFTABLES_REMEDY: Final = "install the package nftables on that host, and restart its node as root"
MODULE_REMEDY: Final = (
    "install the modules of that host's running kernel (on RHEL: kernel-modules-extra), or load "
    "br_netfilter outside its container; then run swarmpy restart there"
)


# IPVS is imported on first use, because its netlink library takes much memory.
def _check_ipvs() -> None:
    from swarmpy.dataplane.ipvs.kernel import check_ipvs  # noqa: PLC0415

    check_ipvs()


def _ipvs_kernel() -> KernelBackend:
    from swarmpy.dataplane.ipvs.kernel import IpvsKernel  # noqa: PLC0415

    return IpvsKernel()


SUPPORT_CHECKS: Final[Mapping[str, Callable[[], None]]] = {
    "nftables": check_nftables,
    "ipvs": _check_ipvs,
}
"""A support check for each kernel data plane, in order of preference. Each raises on failure."""
KERNELS: Final[Mapping[str, Callable[[], KernelBackend]]] = {
    "nftables": NftablesKernel,
    "ipvs": _ipvs_kernel,
}


@dataclass(frozen=True, slots=True)
class DataPlaneChoice:
    name: str
    """One of "nftables", "ipvs" and "mesh"."""
    reason: str


def claim_kernel() -> socket.socket:
    """Acquire the lock for writing kernel rules. Raises WrongState if another node holds it."""
    try:
        return linux.claim("nftables")
    except OSError as error:
        raise WrongState(
            "another node on this host is using the kernel's tables",
            remedy="use --data-plane mesh; or run swarmpy leave for the other node, which stops "
            "its tasks and deletes its swarm state",
        ) from error


def select_data_plane(settings: Settings) -> DataPlaneChoice:
    """Return the data plane for a node with these settings, and the reason for the choice.

    Raises:
        SwarmPyError: this host does not support the requested data plane.
    """
    if settings.data_plane == "mesh":
        return DataPlaneChoice("mesh", "set by --data-plane")
    if settings.data_plane == "auto":
        if settings.published_address and settings.published_on:
            return DataPlaneChoice("mesh", f"ports are published only on {settings.published_on}")
        if ipaddress.ip_address(settings.advertise_address).is_loopback:
            return DataPlaneChoice("mesh", f"{settings.advertise_address} is a loopback address")
    errors: list[str] = []
    for name, check_support in SUPPORT_CHECKS.items():
        if settings.data_plane not in {name, "auto"}:
            continue
        try:
            check_support()
        except (SwarmPyError, OSError) as error:
            errors.append(str(error))
            continue
        reason = f"nftables is unavailable: {errors[0]}" if errors else "fastest available"
        return DataPlaneChoice(
            name, reason if settings.data_plane == "auto" else "set by --data-plane"
        )
    if settings.data_plane != "auto":
        raise WrongState(
            f"this node cannot use {settings.data_plane}: {errors[0]}",
            remedy=f"run it as root on a kernel with {settings.data_plane}, or use "
            "--data-plane mesh",
        )
    return DataPlaneChoice("mesh", f"no kernel data plane is available: {'; '.join(errors)}")


def open_data_plane(
    settings: Settings, disk: Disk, clock: Clock, create_proxy: Callable[[ProxyKind], DataPlane]
) -> tuple[DataPlane, DataPlaneChoice]:
    """Return the node's data plane, not yet started, and remove the rules of a previous one.

    This blocks and must not be called on a thread that runs an event loop.

    Raises:
        SwarmPyError: the requested data plane is unavailable.
    """
    choice = select_data_plane(settings)
    if choice.name != "mesh":
        try:
            claim = claim_kernel()
        except WrongState as error:
            if settings.data_plane != "auto":
                raise
            choice = DataPlaneChoice("mesh", error.message)
        else:
            if installed_data_plane(settings.state_dir) not in {"", choice.name}:
                _delete_rules(settings.state_dir)
            with contextlib.suppress(OSError):  # on a full disk, the previous marker stays
                disk.replace(_marker_path(settings.state_dir), choice.name.encode())
            if ":" in settings.advertise_address or ":" in settings.published_on:
                log.warning(
                    "ipv6_uses_userspace_proxy",
                    data_plane=choice.name,
                    effect="published ports are proxied for IPv6 clients and to IPv6 nodes, which "
                    "hides client addresses",
                )
            mesh = create_proxy("ipvs" if choice.name == "ipvs" else "nftables")
            parts = mesh, clock, settings.published_on, claim.close
            if settings.runtime != "process":
                bridge_filter.load()
            if choice.name == "ipvs":
                from swarmpy.dataplane.ipvs import IpvsRouter  # noqa: PLC0415

                return IpvsRouter(*parts, scheduler=settings.ipvs_scheduler), choice
            node = _ipv4(settings.advertise_address)
            return NftablesRouter(*parts, node=node, private=settings.private_address), choice
    remove_rules(settings.state_dir, disk)
    has_bridges = settings.runtime != "process" and not (
        needs_overlays(settings) and overlay_unsupported_reason(settings)
    )
    from swarmpy.dataplane.mesh.vip_namespace import can_create_vip_namespace  # noqa: PLC0415

    has_vips = has_bridges and can_create_vip_namespace()
    return create_proxy("mesh with VIPs" if has_vips else "mesh"), choice


def policy_fault(settings: Settings, data_plane: str) -> NodeFault | None:
    """Return why a node does not enforce network policies.

    `blocks_tasks` is set unless the node's own settings are the reason. Then `doctor` fails.
    """
    if settings.runtime == "process":
        cause, remedy, blocks = "its tasks are host processes", "use --runtime docker", False
    elif data_plane != "nftables":
        is_pinned = settings.published_address and settings.published_on
        blocks = settings.data_plane == "auto" and needs_overlays(settings) and not is_pinned
        cause = f"its data plane is {data_plane}"
        remedy = NFTABLES_REMEDY if blocks else "set data_plane: nftables on that node"
    elif not bridge_filter.is_loaded():
        cause, remedy, blocks = "the kernel module br_netfilter is missing", MODULE_REMEDY, True
    else:
        return None
    cause = f"it does not enforce network policies, because {cause}"
    return NodeFault(cause=cause, remedy=remedy, blocks_tasks=blocks)


def _ipv4(address: str) -> str:
    """Return the address if it is IPv4, and "" otherwise."""
    return address if ipaddress.ip_address(address).version == 4 else ""


def remove_rules(state_dir: Path, disk: Disk) -> None:
    """Remove the kernel rules of the node in this directory, if it has written any.

    This blocks and must not be called on a thread that runs an event loop.

    Raises:
        SwarmPyError: the rules were not removed; the marker file is kept.
    """
    if not installed_data_plane(state_dir):
        return
    with claim_kernel():
        _delete_rules(state_dir)
    disk.remove(_marker_path(state_dir))


def _delete_rules(state_dir: Path) -> None:
    """Remove the rules. Raises WrongState on failure."""
    try:
        kernel = KERNELS[installed_data_plane(state_dir)]()
        kernel.remove()
        kernel.close()
    except OSError as error:
        raise WrongState(
            f"cannot remove this node's kernel rules: {error}",
            remedy="as root: nft delete table ip swarmpy; ipvsadm -C",
        ) from error


def installed_data_plane(state_dir: Path) -> str:
    """Return the kind of kernel rules that this node may have written: "nftables", "ipvs" or ""."""
    try:
        return "ipvs" if _marker_path(state_dir).read_bytes() == b"ipvs" else "nftables"
    except FileNotFoundError:
        return ""


def _marker_path(state_dir: Path) -> Path:
    return state_dir / "kernel-rules"
