"""Chooses what carries service traffic on this node: the kernel's rules, its own load balancer
(IPVS), or the mesh router.

The kernel's tables belong to the whole machine, so one node of a machine has them. Nodes that
share a machine publish each on an address of its own: those use the mesh router. In a network
namespace of its own, a node is a machine of its own.
"""

from __future__ import annotations

import ipaddress
import random
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from swarmpy import linux
from swarmpy.daemon.roles.backends import needs_overlays, why_unable
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.ipvs import IpvsRouter
from swarmpy.dataplane.ipvs.kernel import IpvsKernel, check_ipvs
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.mesh.vip_namespace import may_build
from swarmpy.dataplane.mesh.virtual import VirtualMeshRouter
from swarmpy.dataplane.nftables import NftablesRouter
from swarmpy.dataplane.nftables.kernel import Kernel, check
from swarmpy.dataplane.nftables.router import Tables
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.interfaces import Clock, DataPlane, Disk

DRAIN_S: Final = 5.0
"""How long a daemon that stops lets open connections of published ports go on."""
TRIALS: Final[Mapping[str, Callable[[], None]]] = {"nftables": check, "ipvs": check_ipvs}
"""What of the kernel can carry traffic, the best first; each raises where it cannot."""
KERNELS: Final[Mapping[str, Callable[[], Tables]]] = {"nftables": Kernel, "ipvs": IpvsKernel}


@dataclass(frozen=True, slots=True)
class Choice:
    name: str
    """"nftables", "ipvs" or "mesh"."""
    why: str


def claim_kernel() -> socket.socket:
    """Return the right to write kernel rules here. Raises WrongState when another node has it."""
    try:
        return linux.claim("nftables")
    except OSError as error:
        raise WrongState(
            "another node on this machine has the kernel's tables",
            remedy="give it --data-plane mesh, or let it leave",
        ) from error


def choose(settings: Settings) -> Choice:
    """Return what carries traffic on a node with these settings, and why.

    Raises:
        SwarmPyError: it was asked for, and this machine cannot do it.
    """
    if settings.data_plane == "mesh":
        return Choice("mesh", "asked for")
    if settings.data_plane == "auto":
        if settings.published_address and settings.published_on:
            return Choice("mesh", f"ports are published on {settings.published_on} alone")
        if ipaddress.ip_address(settings.advertise_address).is_loopback:
            return Choice("mesh", f"{settings.advertise_address} is for this machine alone")
    missing: list[str] = []
    for name, try_out in TRIALS.items():
        if settings.data_plane not in {name, "auto"}:
            continue
        try:
            try_out()
        except (SwarmPyError, OSError) as error:
            missing.append(str(error))
            continue
        best = f"no kernel rules: {missing[0]}" if missing else "it is fastest"
        return Choice(name, best if settings.data_plane == "auto" else "asked for")
    if settings.data_plane != "auto":
        raise WrongState(
            f"this node cannot use {settings.data_plane}: {missing[0]}",
            remedy=f"run it as root where the kernel has {settings.data_plane}, or with "
            "--data-plane mesh",
        )
    return Choice("mesh", f"no kernel rules: {'; '.join(missing)}")


def open_data_plane(
    settings: Settings, disk: Disk, clock: Clock, rng: random.Random
) -> tuple[DataPlane, Choice]:
    """Return the node's data plane, not started. What an earlier choice left behind goes.

    This blocks, and is not for a thread with an event loop.

    Raises:
        SwarmPyError: nftables was asked for, and cannot be had.
    """
    everywhere = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"  # noqa: S104  for everybody
    host = settings.published_on or everywhere
    choice = choose(settings)
    if choice.name != "mesh":
        try:
            claim = claim_kernel()
        except WrongState as error:
            if settings.data_plane != "auto":
                raise
            choice = Choice("mesh", error.message)
        else:
            if written_by(settings.state_dir) not in {"", choice.name}:
                _take_away(settings.state_dir)
            disk.replace(_note(settings.state_dir), choice.name.encode())
            mesh = MeshRouter(host, clock, rng, drain_s=DRAIN_S)
            parts = mesh, clock, settings.published_on, claim.close
            if choice.name == "ipvs":
                return IpvsRouter(*parts, scheduler=settings.ipvs_scheduler), choice
            return NftablesRouter(*parts, node=_ipv4(settings.advertise_address)), choice
    remove_rules(settings.state_dir, disk)
    has_bridges = settings.runtime != "process" and not (
        needs_overlays(settings) and why_unable(settings)
    )
    router = VirtualMeshRouter if has_bridges and may_build() else MeshRouter
    return router(host, clock, rng, drain_s=DRAIN_S), choice


def _ipv4(address: str) -> str:
    """Return an address of IPv4 as it is, and nothing of any other."""
    return address if ipaddress.ip_address(address).version == 4 else ""


def remove_rules(state_dir: Path, disk: Disk) -> None:
    """Take away the kernel rules that the node in this directory wrote, if it ever did.

    This blocks, and is not for a thread with an event loop.

    Raises:
        SwarmPyError: they stay; so does the note of them.
    """
    if not written_by(state_dir):
        return
    with claim_kernel():
        _take_away(state_dir)
    disk.remove(_note(state_dir))


def _take_away(state_dir: Path) -> None:
    """Raises WrongState when it stays."""
    try:
        kernel = KERNELS[written_by(state_dir)]()
        kernel.remove()
        kernel.close()
    except OSError as error:
        raise WrongState(
            f"kernel rules of this node stay: {error}",
            remedy="as root: nft delete table ip swarmpy; ipvsadm -C",
        ) from error


def written_by(state_dir: Path) -> str:
    """Return what the node in this directory may have written to in the kernel: "nftables",
    "ipvs", or "" for nothing.
    """
    try:
        return "ipvs" if _note(state_dir).read_text() == "ipvs" else "nftables"
    except FileNotFoundError:
        return ""


def _note(state_dir: Path) -> Path:
    return state_dir / "kernel-rules"
