"""Generates and rotates the gossip encryption keys, as core/cluster/keyring.py decides."""

import structlog

from swarmpy.core.cluster.keyring import KEY_BYTES, next_ring
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.types_pb2 import GossipKeyRing
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()


class GossipKeyRotator:
    """A periodic task rather than a controller, because a pure decision cannot generate keys.

    A swarm without keys gets its first one on the first run.
    """

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def run(self) -> None:
        """Rotate until cancelled."""
        interval_s = self._ctx.settings.gossip_keys_check_s
        await run_periodically(
            self.run_once, self._ctx.clock, interval_s, "gossip_key_rotation_failed"
        )

    async def run_once(self) -> None:
        """Perform the next rotation step, if one is due."""
        if not any(self._next_keyring(cluster) for cluster in self._ctx.store.view.clusters):
            return

        def decide(tx: Transaction) -> None:
            keyring = self._next_keyring(tx.view.cluster)
            if keyring is not None:
                with tx.clusters.edit(tx.view.cluster.id) as cluster:
                    cluster.gossip_keys.CopyFrom(keyring)
                log.info(
                    "gossip_keys_changed",
                    ids=[key.id for key in keyring.keys],
                    primary=keyring.primary_id,
                )

        await self._ctx.write(decide)

    def _next_keyring(self, cluster: Cluster) -> GossipKeyRing | None:
        new_key = self._ctx.rng.randbytes(KEY_BYTES)
        return next_ring(cluster.gossip_keys, new_key, self._ctx.now_ms)
