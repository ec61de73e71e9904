"""Write the golden local backup, a snapshot of format 3. Never regenerate a released format."""

from pathlib import Path

from swarmpy.daemon.restore.local_backup import LocalBackup
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.snapshot_file import Snapshot
from tests.raft.make_golden import golden_encryption

GOLDEN = LocalBackup(LocalDisk(), Path(__file__).parents[1] / "golden", golden_encryption())

if __name__ == "__main__":
    GOLDEN.write(Snapshot(7, 2, {}, [b"the ", b"state"]))
