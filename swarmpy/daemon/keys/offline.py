"""Opens a manager's files without a running manager, for backups and disaster recovery."""

import random
from dataclasses import dataclass

from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.diagnostics.local_faults import damaged_manager
from swarmpy.daemon.keys.data_key_file import KeyFiles, KeyPrompt, RaftKeys, unlocker
from swarmpy.daemon.restore.local_backup import LocalBackup
from swarmpy.daemon.settings import Settings, load
from swarmpy.errors import StorageCorrupt, WrongState, lost_managers_hint
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.local_pb2 import LOCK_KIND_UNLOCK_KEY
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.storage.commands import Members
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.offline import OfflineStorage
from swarmpy.security.node_identity import StoredIdentity
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store


@dataclass(frozen=True, slots=True)
class OfflineManager:
    """A manager's unlocked state directory."""

    settings: Settings
    identity: StoredIdentity
    offline: OfflineStorage
    unlock_key: str
    """The unlock key as the user entered it, or "" if autolock is off."""

    @property
    def local_backup(self) -> LocalBackup:
        return LocalBackup(self.offline.disk, self.settings.state_dir, self.offline.encryption)

    def read(self) -> tuple[Store, int, Members]:
        """Return this manager's copy of the state, the last term and the Raft members.

        Raises:
            StorageCorrupt: the log is damaged.
        """
        store = new_store()
        try:
            term, members = self.offline.read_into(store)
            self.local_backup.require_in_log(store.index)
        except StorageCorrupt as error:
            remedy = self.local_backup.remedy()
            raise damaged_manager(self.settings, self.identity.node_id, error, remedy) from error
        if not len(store.view.clusters):
            raise WrongState(
                f"{self.settings.state_dir} contains no cluster state yet",
                remedy="start the daemon, so that it can join or create the swarm",
            )
        return store, term, members

    def backup(self) -> BackupContent:
        """Return the same backup content as a running manager would. Raises as `read`."""
        store, term, _ = self.read()
        return BackupContent(index=store.index, term=term, state=b"".join(store.as_bytes()))


def open_manager(settings: Settings, prompt: KeyPrompt) -> OfflineManager:
    """Open the files of the manager in `settings.state_dir`.

    Raises:
        WrongState: the directory does not belong to a manager.
        PermissionDenied, InvalidInput: the key that was entered is wrong.
        StorageCorrupt: a file cannot be read.
    """
    disk, rng = LocalDisk(), random.SystemRandom()
    settings = load(settings.state_dir, disk)
    identity = StoredIdentity.load(disk, settings.state_dir)
    if identity is None or identity.role != NODE_ROLE_MANAGER:
        raise WrongState(
            f"the node in {settings.state_dir} is not a manager",
            remedy="run the command on a manager; only managers store the cluster state; "
            + lost_managers_hint(on_manager=False),
        )
    files = KeyFiles(disk, settings.state_dir, identity.node_id, identity.cluster_id, rng)
    node_key, _ = files.open_node(prompt)
    unlock_key, keys = _open_raft(files, node_key, prompt)
    encryption = Encryption(identity.cluster_id, keys.keys, rng)
    offline = OfflineStorage(disk, settings.raft_dir, SystemClock(), encryption)
    return OfflineManager(settings, identity, offline, unlock_key)


def _open_raft(files: KeyFiles, node_key: bytes, prompt: KeyPrompt) -> tuple[str, RaftKeys]:
    ring = files.raft_ring()
    if ring is None:
        raise StorageCorrupt(
            "raft-keys.pb is missing: without it this manager's log cannot be read",
            remedy="restore it, or remove this node from the swarm and join it again",
        )
    if not ring.label.is_autolocked:
        return "", files.open_raft(node_key, ring, node_key)
    unlock_key = prompt(LOCK_KIND_UNLOCK_KEY)
    return unlock_key, unlocker(files, node_key, ring)(unlock_key)


def new_store() -> Store:
    """Return an empty store that is not replicated."""
    return Store(SystemClock(), IdSource(random.SystemRandom()))
