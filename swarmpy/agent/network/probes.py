"""Asks every node that this one's gossip knows for a sign of life, and tries the way to it."""

from __future__ import annotations

import asyncio
from collections import defaultdict

from swarmpy.errors import InvalidInput, NotFound, Unavailable
from swarmpy.interfaces import Neighbours, Ways
from swarmpy.pb.dispatcher_pb2 import NodeProbe, ProbeReport, ProbeRequest, ProbeTarget
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_LEFT
from swarmpy.rpc.address import split_address
from swarmpy.task_group import TaskGroup

AT_ONCE = 32


async def probe_all(
    neighbours: Neighbours, ways: Ways | None, request: ProbeRequest, own_id: str
) -> ProbeReport:
    """Return how long every other node took to answer, dead ones too; with `ways`,
    also what of `request.targets` can be reached, and the size of packets.
    """
    places = asyncio.Semaphore(AT_ONCE)
    ports: dict[str, list[ProbeTarget]] = defaultdict(list)
    for target in request.targets if ways else ():
        ports[target.node_id].append(target)
    members = neighbours.picture.members
    others = [
        node_id
        for node_id, one in members.items()
        if node_id != own_id and one.state != GOSSIP_STATE_LEFT
    ]

    async def probe(node_id: str) -> NodeProbe:
        async with places:
            probed = NodeProbe(from_id=own_id, to_id=node_id)
            async with TaskGroup() as group:
                tried = [
                    group.create_task(ways.try_port(target))
                    for target in ports[node_id]
                    if ways is not None
                ]
                group.create_task(_ask(neighbours, node_id, probed))
                if ways is not None and node_id in members:
                    address = members[node_id].member.address
                    group.create_task(_measure(ways, address, probed))
            probed.ports.extend(each.result() for each in tried)
            return probed

    async with TaskGroup() as group:
        asked = dict.fromkeys([*others, *(key for key in ports if key != own_id)])
        probes = [group.create_task(probe(node_id)) for node_id in asked]
    return ProbeReport(request_id=request.id, probes=[each.result() for each in probes])


async def _ask(neighbours: Neighbours, node_id: str, probed: NodeProbe) -> None:
    try:
        found = await neighbours.probe(node_id)
    except (NotFound, Unavailable):
        return
    if found.datagram_s is not None:
        probed.datagram_s = found.datagram_s
    if found.stream_s is not None:
        probed.stream_s = found.stream_s


async def _measure(ways: Ways, gossip_address: str, probed: NodeProbe) -> None:
    try:
        host, _ = split_address(gossip_address)
    except InvalidInput:
        return
    probed.mtu_bytes = await ways.mtu_to(host)
