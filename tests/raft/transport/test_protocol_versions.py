"""Managers link with the highest Raft protocol version they share, over real TLS."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from structlog.testing import capture_logs

from swarmpy.core.cluster.protocol_versions import VersionRange
from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.transport import tls_network
from swarmpy.raft.transport.tls_network import TlsPeerNetwork
from swarmpy.rpc.cluster_port import ClusterPort
from tests.rpc.open_port import opened
from tests.security.certificate_makers import node


class RecordingPort(ClusterPort):
    def __init__(self, node_id):
        identity = node(node_id, role=NODE_ROLE_MANAGER)
        super().__init__(lambda: identity)
        self.attempts = 0
        self.agreed = []

    async def dial(self, address, protocol, expected_node_id):
        self.attempts += 1
        transport = await super().dial(address, protocol, expected_node_id)
        self.agreed.append(protocol)
        return transport


@asynccontextmanager
async def dialing(versions, peer_versions):
    """Let manager b connect to manager a; yield b's port."""
    port, peer_port = RecordingPort("b"), RecordingPort("a")
    network = TlsPeerNetwork("b", port, SystemClock(), {"raft": VersionRange(*versions)})
    peer = TlsPeerNetwork("a", peer_port, SystemClock(), {"raft": VersionRange(*peer_versions)})
    await peer.start()
    async with opened(peer_port) as address, asyncio.TaskGroup() as tasks, asyncio.timeout(30):
        network.set_peers({"a": address})
        running = tasks.create_task(network.run())
        yield port
        running.cancel()


@pytest.mark.parametrize(
    ("versions", "peer_versions", "agreed"),
    [((1, 2), (1, 1), 1), ((1, 1), (1, 2), 1), ((1, 3), (1, 2), 2)],
)
async def test_the_highest_common_version_is_used(versions, peer_versions, agreed):
    async with dialing(versions, peer_versions) as port:
        while not port.agreed:
            await asyncio.sleep(0.01)
    assert port.agreed == [f"swarmpy-raft/{agreed}"]


async def test_without_a_common_version_there_is_no_link_and_one_error(monkeypatch):
    monkeypatch.setattr(tls_network, "REDIAL_S", 0.01)
    with capture_logs() as logs:
        async with dialing((2, 2), (1, 1)) as port:
            while port.attempts < 4:
                await asyncio.sleep(0.01)
    assert port.agreed == []
    [error] = [one for one in logs if one["event"] == "raft_peer_incompatible"]
    assert "supports none of swarmpy-raft/2" in error["error"]
