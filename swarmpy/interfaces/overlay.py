"""What makes networks that reach over nodes."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Protocol

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.core.network.task_ports import TaskPorts
from swarmpy.pb.objects_pb2 import NodeSubnet


@dataclass(frozen=True, slots=True)
class Bridge:
    """A node's end of an overlay, which its containers are plugged into."""

    name: str
    """Of the machine's interface."""
    mtu_bytes: int
    """Of the containers' ends: what is larger does not reach other nodes."""


class Overlay(Protocol):
    """Carries frames between the containers of a network on different nodes.

    It outlives the daemon: frames go on while none runs, and the next one finds what is there.
    """

    @property
    def unable(self) -> str:
        """Why this node can make no overlay at all; empty: it can."""

    @property
    def encryption(self) -> str:
        """What encrypts overlays here, in words; empty: nothing can, or there are none."""

    @property
    def public_key(self) -> bytes:
        """What other nodes must know to reach this one on encrypted networks."""

    async def subnets(self) -> Collection[NodeSubnet]:
        """Return what this machine has ways to without the swarm: no network may overlap."""

    async def found(self) -> Collection[OverlayNetwork]:
        """Return what is there of this node's, perhaps of an earlier life of its daemon."""

    async def try_tunnel(self) -> Mapping[str, float | None]:
        """Ask all nodes that encrypted networks reach for an answer by the encrypted way.

        Returns: data address -> seconds until it came; None: none came within one.
        """

    async def install(
        self, networks: Collection[OverlayNetwork], *, keep_others: bool = False
    ) -> Mapping[str, Bridge | str]:
        """Make these, mend what somebody changed, and remove all others of this node's, unless
        they are kept. Nothing that is not this node's is touched.

        Returns: network id -> its bridge, or why there is none and what to do. A network that is
        left out is a bridge of the engine's own, which all nodes of that engine share.
        """

    async def claim_task_ports(self, address: str) -> bool:
        """Return whether this node, which advertises `address`, can tunnel and close task ports.

        If so, `install` keeps what an earlier daemon installed for them; otherwise it removes it.
        """

    async def install_task_ports(self, ports: TaskPorts, *, repair: bool = False) -> str:
        """Install this state after a successful claim. With `repair`, undo what others changed.

        Returns: why it failed; empty on success.
        """

    def release_task_ports(self) -> None:
        """Give up the claim. What was installed stays."""
