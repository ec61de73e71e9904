"""Generates and rotates the gossip encryption keys, as core/cluster/keyring.py decides."""

from __future__ import annotations

import structlog

from swarmpy.core.cluster.keyring import KEY_BYTES, next_ring
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.base import repeat
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.types_pb2 import GossipKeyRing
from swarmpy.store.transaction import Editor

log = structlog.get_logger()


class GossipKeyDuty:
    """A periodic task rather than a controller, because a pure decision cannot generate keys.

    A swarm without keys gets its first one on the first run.
    """

    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def run(self) -> None:
        """Rotate until cancelled."""
        every_s = self._seat.settings.gossip_keys_check_s
        await repeat(self.look, self._seat.clock, every_s, "gossip_key_rotation_failed")

    async def look(self) -> None:
        """Perform the next rotation step, if one is due."""
        if not any(self._after(cluster) for cluster in self._seat.store.view.clusters):
            return

        def decide(tx: Editor) -> None:
            after = self._after(tx.view.cluster)
            if after is not None:
                with tx.clusters.edit(tx.view.cluster.id) as cluster:
                    cluster.gossip_keys.CopyFrom(after)
                log.info(
                    "gossip_keys_changed",
                    ids=[one.id for one in after.keys],
                    primary=after.primary_id,
                )

        await self._seat.write(decide)

    def _after(self, cluster: Cluster) -> GossipKeyRing | None:
        fresh = self._seat.rng.randbytes(KEY_BYTES)
        return next_ring(cluster.gossip_keys, fresh, self._seat.now_ms)
