"""Rewraps a manager's data keys whenever the swarm's unlock key changes."""

import structlog

from swarmpy.daemon.keys.data_key_file import RaftKeys
from swarmpy.interfaces import Clock
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.store.store import Store
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S = 1.0


class KeyRewrapper:
    """A level-triggered controller that compares the Cluster object with the key file."""

    def __init__(
        self, store: Store, raft_keys: RaftKeys, encryption: Encryption, clock: Clock
    ) -> None:
        self._store = store
        self._raft_keys = raft_keys
        self._encryption = encryption
        self._clock = clock

    async def run(self) -> None:
        async for _ in self._store.watch(("clusters",)):
            while not self.reconcile(self._store.view):
                await self._clock.sleep(RETRY_S)

    def reconcile(self, view: View) -> bool:
        """Rewrap the keys if needed. Return False if the write failed and must be retried."""
        for cluster in view.clusters:
            try:
                changed = self._raft_keys.rewrap(cluster)
            except OSError as error:
                log.warning("data_keys_not_wrapped", error=str(error))
                return False
            if changed:
                self._encryption.keys = self._raft_keys.keys
                log.info(
                    "data_keys_wrapped",
                    autolock=self._raft_keys.is_autolocked,
                    newest=self._raft_keys.keys.newest_id,
                )
        return True
