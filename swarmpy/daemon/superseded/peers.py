"""Contacts other nodes about another history of the swarm. Any failure counts as no answer."""

import asyncio
import ssl
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from swarmpy.core.cluster.recoveries import PING_TIMEOUT_S
from swarmpy.errors import SwarmPyError
from swarmpy.gossip.streams import PROTOCOL as GOSSIP_PROTOCOL
from swarmpy.interfaces import Transport
from swarmpy.pb.dispatcher_pb2 import PingNodeRequest
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.recovery_pb2 import ForeignMember, RecoveryAnswer, RecoveryPeer
from swarmpy.rpc.address import join_address
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL
from swarmpy.rpc.dial import close_connection, open_tls
from swarmpy.rpc.frames import read_frame, write_frame
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.peer import peer_of_certificate
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.rpc.transfer_port import MAX_WIRE_BYTES
from swarmpy.security.certificates import read_certificate
from swarmpy.security.names import node_name
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.recovery_proof import PROTOCOL, sign_query
from swarmpy.security.tls_context import anonymous_context, client_context, join_context

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

ANSWER_TIMEOUT_S: Final = 3.0
"""The longest time by which silent peers delay the start of a manager."""


async def ask(peer: RecoveryPeer, identity: NodeIdentity, stopped_by_id: str) -> RecoveryAnswer:
    """Return the unverified answer of whichever node is at the peer's address."""
    address = join_address(peer.host, peer.transfer_port)
    with suppress(SwarmPyError, OSError, asyncio.IncompleteReadError):
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            context = join_context(PROTOCOL)
            transport = await open_tls(address, context, PROTOCOL, None, safe_mss=True)
            reader, writer = streams_of(transport)
            with closing(writer):
                server_pem = _server_pem(transport)
                await write_frame(writer, sign_query(identity, server_pem, stopped_by_id))
                return await read_frame(reader, RecoveryAnswer, MAX_WIRE_BYTES)
    return RecoveryAnswer()


async def running_managers(peers: Sequence[RecoveryPeer], roots_pem: bytes) -> list[RecoveryPeer]:
    """Return those of the peers that run as managers, in whichever release."""

    async def is_running(peer: RecoveryPeer) -> bool:
        context = anonymous_context(roots_pem, JOIN_PROTOCOL)
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                name = node_name(peer.id)
                transport = await open_tls(peer.raft_address, context, JOIN_PROTOCOL, name)
        except SwarmPyError, TimeoutError:
            return False
        await close_connection(transport)
        return True

    managers = [peer for peer in peers if peer.raft_address]
    results = await asyncio.gather(*map(is_running, managers))
    return [peer for peer, result in zip(managers, results, strict=True) if result]


async def runs_as_manager(member: ForeignMember, identity: NodeIdentity) -> bool:
    """Return whether the member presents a manager's certificate at its gossip address."""
    context, name = client_context(identity, GOSSIP_PROTOCOL), node_name(member.node_id)
    try:
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            transport = await open_tls(
                member.address, context, GOSSIP_PROTOCOL, name, safe_mss=True
            )
    except SwarmPyError, TimeoutError:
        return False
    try:
        return peer_of_certificate(read_certificate(_server_pem(transport))).is_manager
    finally:
        await close_connection(transport)


async def ping_node(
    transport: Transport, managers: Sequence[str], request: PingNodeRequest
) -> bool:
    """Return whether one of the managers is the leader, and gets a response from the node."""

    async def is_live_at(address: str) -> bool:
        channel = transport.channel(address)
        stub: DispatcherAsyncStub = DispatcherStub(channel)
        try:
            with convert_grpc_errors():
                response = await stub.PingNode(request, timeout=PING_TIMEOUT_S)
        except SwarmPyError:
            return False
        finally:
            await channel.close(None)
        return response.is_live

    return any(await asyncio.gather(*map(is_live_at, managers)))


def _server_pem(transport: asyncio.BaseTransport) -> bytes:
    server_der = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
    return ssl.DER_cert_to_PEM_cert(server_der).encode()
