"""Writes the golden pool of the current format version.

Run it once per version, as root and not on btrfs: python -m tests.runtime.btrfs.make_golden
"""

import tarfile
import tempfile
from pathlib import Path

from swarmpy.runtime.storage.btrfs import subvolumes
from swarmpy.runtime.storage.btrfs.pool import DATA, VERSION
from swarmpy.runtime.storage.btrfs.pools import Pools
from swarmpy.system import linux

GOLDEN = Path(__file__).with_name("golden")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        pools = Pools(Path(directory), "node1")
        pool = pools.create("volume1", 64 << 20)
        pools.close()
        live = pool.live / "task1"
        pool.create_live(live)
        for path in (pool.diverged / "failover1", pool.snapshots / "s1", pool.snapshots / "cut"):
            (live / DATA / "file").write_text(path.name)
            subvolumes.snapshot(live, path, read_only=True)
        pool.mark_complete("s1")
        (live / DATA / "file").write_text("live")
        linux.unmount(pool.mounted)
        GOLDEN.mkdir(exist_ok=True)
        with tarfile.open(GOLDEN / f"pool-{VERSION}.tar.xz", "x:xz") as archive:
            archive.add(pool.path, pool.path.name)


if __name__ == "__main__":
    main()
