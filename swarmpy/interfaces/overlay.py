"""The interface to the driver of overlay networks, which span nodes."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Protocol

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.core.network.task_ports import TaskPorts
from swarmpy.pb.objects_pb2 import NodeSubnet


@dataclass(frozen=True, slots=True)
class Bridge:
    """The local bridge of an overlay network, to which containers are attached."""

    name: str
    """The name of the network interface on the host."""
    mtu_bytes: int
    """The MTU for container interfaces. Larger packets do not reach other nodes."""


class Overlay(Protocol):
    """Carries frames between the containers of a network on different nodes.

    Its state outlives the daemon: traffic continues while no daemon runs, and the next daemon
    adopts the existing networks.
    """

    @property
    def unable(self) -> str:
        """Why this node cannot create overlay networks; empty if it can."""

    @property
    def encryption(self) -> str:
        """A description of the encryption backend; empty without one, or without overlay
        support.
        """

    @property
    def public_key(self) -> bytes:
        """The key that other nodes need to reach this one on encrypted networks."""

    async def subnets(self) -> Collection[NodeSubnet]:
        """Return the host's own routed subnets, which swarm networks must not overlap."""

    async def found(self) -> Collection[OverlayNetwork]:
        """Return this node's existing overlay networks, including those of a previous daemon."""

    async def try_tunnel(self) -> Mapping[str, float | None]:
        """Ping every peer of the encrypted networks through the encrypted tunnel.

        Returns the round-trip time in seconds by data address; None after a timeout of one second.
        """

    async def install(
        self, networks: Collection[OverlayNetwork], *, keep_others: bool = False
    ) -> Mapping[str, Bridge | str]:
        """Create or repair these networks, and remove this node's others unless `keep_others`.

        Interfaces that do not belong to this node are never modified.

        Returns, by network id, the bridge or an error message with a remedy. A network that is
        missing from the result uses a bridge created by the engine, shared by all nodes on that
        engine.
        """

    async def claim_task_ports(self, address: str) -> bool:
        """Return whether this node, which advertises `address`, can tunnel and close task ports.

        If so, `install` keeps what an earlier daemon installed for them; otherwise it removes it.
        """

    async def install_task_ports(self, ports: TaskPorts, *, repair: bool = False) -> str:
        """Install this state after a successful claim. With `repair`, undo outside changes.

        Returns an error message, or "" on success.
        """

    def release_task_ports(self) -> None:
        """Give up the claim. What was installed stays."""
