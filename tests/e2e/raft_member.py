"""A Raft member with real TLS, disk and clock, for processes used in fault injection tests."""

import asyncio
import random
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from swarmpy.daemon.clock import SystemClock
from swarmpy.interfaces import StateMachine
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.node import RaftNode
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.transport.tls_network import TlsPeerNetwork
from swarmpy.rpc.cluster_port import ClusterPort
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.data_keys import KEY_BYTES, DataKeys
from swarmpy.security.node_identity import NodeIdentity

CERTIFICATE_TTL_S = 86400.0
KEYS = DataKeys({1: bytes(KEY_BYTES)})
"""Fixed keys, so that a restarted process can read its log."""


def create_identities(directory: Path, names: Iterable[str]) -> None:
    """Create a new CA, and a directory with a certificate for each name."""
    now = SystemClock().now()
    authority = Authority.create("cluster", now)
    for name in names:
        key_pem, csr_pem = new_key_and_csr()
        certificate_pem = authority.sign(
            csr_pem,
            node_id=name,
            role=NODE_ROLE_MANAGER,
            cluster_id="cluster",
            ttl_s=CERTIFICATE_TTL_S,
            now_s=now,
        )
        identity = NodeIdentity.read(certificate_pem, key_pem, authority.ca_certificate_pem)
        identity.save(LocalDisk(), directory / name)


class RaftMember:
    """A Raft node and its cluster port, using a directory from `create_identities`."""

    def __init__(
        self,
        directory: Path,
        members: Mapping[str, str],
        machine: StateMachine,
        settings: RaftSettings,
    ) -> None:
        disk, clock = LocalDisk(), SystemClock()
        identity = NodeIdentity.load(disk, directory)
        assert identity is not None, directory
        self._members = members
        self._address = members[identity.node_id]
        self._port = ClusterPort(lambda: identity)
        self._network = TlsPeerNetwork(identity.node_id, self._port, clock)
        self.node = RaftNode(
            identity.node_id,
            machine,
            self._network,
            disk,
            directory / "raft",
            clock,
            random.SystemRandom(),
            Encryption(identity.cluster_id, KEYS, random.SystemRandom()),
            settings,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the member for the duration of the block. A Raft failure aborts the block."""
        self._port.bind(self._address)
        try:
            await self.node.start(self._members)
            async with asyncio.TaskGroup() as tasks:
                parts = [
                    tasks.create_task(self._port.run()),
                    tasks.create_task(self._network.run()),
                    tasks.create_task(self.node.run()),
                ]
                yield
                for part in parts:
                    part.cancel()
        finally:
            self._port.close()
