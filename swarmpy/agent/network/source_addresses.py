"""Exchanges by gossip the source addresses from which nodes connect to each other's task ports.

A node admits those without a tunnel to it by address. The advertised one is not enough: a
host often has several IPv6 addresses, or advertises the other family. IPv4 swarms announce nothing.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from swarmpy.interfaces import Clock, GossipSnapshot
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.rpc.address import source_address

SOURCES: Final = "source-addresses"
"""Network id of the gossip endpoints whose `name` lists a node's source addresses."""
CHECK_S: Final = 5.0


class SourceAddresses:
    def __init__(self, node_id: str, clock: Clock) -> None:
        self._node_id = node_id
        self._clock = clock
        self._hosts: Collection[str] = ()
        self._is_needed = asyncio.Event()
        self.endpoints: list[GossipEndpoint] = []
        """What this node announces."""
        self.of_members: dict[str, set[str]] = {}
        """By node id. They are kept while a member's daemon restarts."""
        self.are_known = True
        """No live member's are missing."""

    def apply_gossip(
        self, snapshot: GossipSnapshot, hosts: Mapping[str, str], dead: set[str], address: str
    ) -> None:
        """`hosts` are the other members' addresses by node id, and `address` is this node's."""
        self._hosts = hosts.values()
        if any(":" in host for host in (address, *self._hosts)):
            self._is_needed.set()
            self.of_members = {key: old for key, old in self.of_members.items() if key in hosts}
            for key in hosts:
                if (entry := snapshot.endpoints.get((SOURCES, key))) is not None:
                    with suppress(ValueError):
                        self.of_members[key] = {
                            str(ip_address(ip_address(one).packed)) for one in entry.name.split()
                        }
            self.are_known = hosts.keys() - dead <= self.of_members.keys()

    async def run(self, on_change: Callable[[], None]) -> None:
        """Keep `endpoints` up to date until cancelled."""
        await self._is_needed.wait()
        while True:
            sources = {source_address(host, to_advertise=False) for host in self._hosts}
            name = " ".join(sorted(sources))
            own = [GossipEndpoint(network_id=SOURCES, task_id=self._node_id, name=name)]
            if own != self.endpoints:
                self.endpoints = own
                on_change()
            await self._clock.sleep(CHECK_S)
