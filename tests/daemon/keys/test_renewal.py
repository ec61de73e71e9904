"""A certificate that becomes invalid while the daemon runs is replaced over the join protocol."""

import asyncio
import contextlib
import random

import pytest

from swarmpy.daemon.keys.renewal import Renewal
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.roles.raft_port import RaftPort
from swarmpy.daemon.settings import Settings
from swarmpy.manager.auth.join import JoinServer
from swarmpy.pb.join_pb2 import JoinResponse
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL, ClusterPort
from swarmpy.rpc.dial import close_connection
from swarmpy.rpc.stream_pair import streams_of
from swarmpy.rpc.streams import on_streams
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.data_keys import DataKeys
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.sealed import FileCipher
from tests.manager.auth.test_join import NoTransport
from tests.manager.auth.test_rejoin import DAY_S, expired, swarm_with_workers
from tests.manager.stopped_clock import EPOCH_S, StoppedClock

RAFT_PROTOCOL = "swarmpy-raft/1"
LONG_LIVED = Authority.create("c1", EPOCH_S)
SEAL = FileCipher(DataKeys.create(random.Random(1)), "w1", random.Random(2))


@contextlib.asynccontextmanager
async def listening(port):
    address = port.bind("127.0.0.1:0")
    running = asyncio.create_task(port.run())
    try:
        yield address
    finally:
        running.cancel()
        await asyncio.wait([running])
        port.close()


def join_port(server, valid_for_days=10):
    identity = expired("m1", days=-valid_for_days, role=NODE_ROLE_MANAGER)
    port = ClusterPort(lambda: identity)
    port.register(JOIN_PROTOCOL, on_streams(server.handle), needs_certificate=False)
    return port


async def test_a_certificate_that_expires_while_the_daemon_runs_is_renewed(tmp_path):
    ctx, disk, changed = await swarm_with_workers(), LocalDisk(), asyncio.Event()
    known, identity = KnownManagers(disk, tmp_path), expired(days=-40)
    settings = Settings(tmp_path, "127.0.0.1")
    renewal = Renewal(
        identity, settings, disk, SEAL, ctx.clock, known, list, lambda _: changed.set()
    )
    async with listening(join_port(JoinServer(ctx, NoTransport()), 80)) as address:
        known.record_join(address, JoinResponse(api_addresses=["127.0.0.1:1"]))
        running = asyncio.create_task(renewal.run())
        await ctx.clock.advance(10)
        assert not list(renewal.conditions())
        await ctx.clock.jump(50 * DAY_S)
        await asyncio.wait_for(changed.wait(), 30)
        running.cancel()
    assert renewal.identity.node_id == "w1"
    assert renewal.identity.is_valid_at(ctx.clock.now())
    assert NodeIdentity.load(disk, tmp_path, SEAL) == renewal.identity
    assert b"PRIVATE KEY" not in (tmp_path / "node.pem").read_bytes()


def manager(node_id):
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = LONG_LIVED.sign(
        csr_pem,
        node_id=node_id,
        role=NODE_ROLE_MANAGER,
        cluster_id="c1",
        ttl_s=7000 * DAY_S,
        now_s=EPOCH_S,
    )
    identity = NodeIdentity.read(certificate_pem, key_pem, LONG_LIVED.ca_certificate_pem)
    return ClusterPort(lambda: identity)


@pytest.mark.parametrize(("caller", "answer"), [("m2", b"linked"), ("removed", b"")])
async def test_raft_finds_a_moved_peer_and_refuses_a_removed_one(caller, answer):
    async def greet(transport, _peer):
        transport.write(b"linked")

    port = manager("m1")
    RaftPort(port, lambda: {"removed"}, list).register("swarmpy-raft/1", greet)
    async with listening(port) as address:
        recorded = address.replace("127.0.0.1", "127.0.0.2")
        dialler = RaftPort(manager(caller), set, lambda: ["127.0.0.1"])
        reader, writer = streams_of(await dialler.dial(recorded, "swarmpy-raft/1", "m1"))
        assert await reader.read() == answer
        await close_connection(writer)


async def test_a_renewal_that_keeps_failing_is_a_fault(tmp_path):
    clock, disk = StoppedClock(), LocalDisk()
    known, settings = KnownManagers(disk, tmp_path), Settings(tmp_path, "127.0.0.1")
    renewal = Renewal(expired(days=-20), settings, disk, SEAL, clock, known, list, print)
    running = asyncio.create_task(renewal.run())
    await clock.advance(300)
    assert not renewal.faults
    await clock.advance(300)
    running.cancel()
    assert [fault.reason for fault in renewal.faults] == ["CertificateExpiring"]
