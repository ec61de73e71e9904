"""`swarmpy restore --drill` with restic, as an ordinary user on a read-only directory."""

import asyncio
import json
import os
import signal
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.runtime.storage.restic.engine import Restic
from tests.e2e.cluster import until
from tests.simulation.test_drill import Saved, simulated_repository

pytestmark = pytest.mark.timeout(300)

AS_NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")


class Site:
    """A simulated swarm's state and a real volume, in a repository that only root can write."""

    def __init__(self, root: Path, *, has_device: bool) -> None:
        self.repository, self.scratch, data = root / "repository", root / "scratch", root / "data"
        self.saved = saved = Saved(*simulated_repository())
        (data / "closed").mkdir(parents=True)
        (data / "closed/file").write_bytes(os.urandom(4 << 20))
        (data / "closed").chmod(0)
        (data / "link").symlink_to(root)
        if has_device:
            os.mknod(data / "null", stat.S_IFCHR, os.makedev(1, 3))

        async def state():
            yield saved.bucket.files[saved.state.id]["swarm.bak"]

        async def write():
            engine = Restic(root / "cache", SystemClock())
            access = RepositoryAccess(location=str(self.repository), password=saved.key)
            await engine.init(access)
            await engine.backup(access, data, saved.snapshot.tags, saved.snapshot.at_ms)
            await engine.backup_stream(
                access, "swarm.bak", state, saved.state.tags, saved.state.at_ms
            )

        asyncio.run(write())
        for path in (root, self.repository, *self.repository.rglob("*")):
            path.chmod(0o755)
        self.scratch.mkdir()
        self.scratch.chmod(0o777)
        (root / "key").write_text(saved.key)

    def files(self):
        return {path: path.is_file() and path.read_bytes() for path in self.repository.rglob("*")}

    def start(self, user=AS_NOBODY):
        argv = [*user, str(Path(sys.executable).with_name("swarmpy")), "restore", "--drill"]
        argv += ["--repository", str(self.repository), "--scratch", str(self.scratch), "-o", "json"]
        with (self.scratch.parent / "key").open() as key:
            environment = {"PATH": os.environ["PATH"], "HOME": "/nonexistent"}
            return subprocess.Popen(argv, stdin=key, stdout=subprocess.PIPE, env=environment)

    def drill(self, user=AS_NOBODY):
        before = self.files()
        with self.start(user) as process:
            found = {row["name"]: row for row in json.load(process.stdout)}
        assert (self.files(), list(self.scratch.iterdir())) == (before, [])
        return process.returncode, found["volume data"]["result"]


@pytest.fixture
def root():
    with tempfile.TemporaryDirectory() as directory:  # other users cannot enter tmp_path
        yield Path(directory)


@pytest.mark.parametrize("has_device", [False, True])
def test_a_drill_passes_and_then_fails_on_a_damaged_pack(root, has_device):
    site = Site(root, has_device=has_device)
    assert site.drill() == (0, "verified")
    pack = max(site.repository.glob("data/*/*"), key=lambda path: path.stat().st_size)
    data = bytearray(pack.read_bytes())
    data[len(data) // 2] ^= 1
    pack.write_bytes(data)
    assert site.drill() == site.drill(user=()) == (1, "failed")


def test_a_signal_ends_a_drill_and_leaves_nothing(root):
    site = Site(root, has_device=False)
    for number in (signal.SIGINT, signal.SIGTERM):
        with site.start() as process:
            until(lambda: any(site.scratch.glob("*/swarmpy-drill-*")), 60, "a restore has begun")
            process.send_signal(number)
        assert (process.returncode, list(site.scratch.iterdir())) == (130, [])
