"""The client's side of volume backups: files, pipes and errors, against a real daemon."""

import io
import os
import signal
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from swarmpy import SyncClient
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from tests.e2e.cluster import until
from tests.e2e.loopback import loopback_swarm
from tests.support.conformance.volume_data import plain_tar

CONTENT = bytes(range(256)) * 20_000


@pytest.fixture(scope="module")
def swarm():
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.until_ready(1, managers=1, nodes=1)
        with SyncClient.connect(swarm.host(1)) as client:
            client.create_volume(VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED))
            client.restore_volume("data", io.BytesIO(plain_tar({"file": CONTENT})))
        yield swarm


@pytest.fixture
def client(swarm):
    with SyncClient.connect(swarm.host(1)) as client:
        yield client
        until(lambda: not client.volume("data").volume.HasField("hold"), 60, "the hold ends")
        archive = io.BytesIO()
        assert client.backup_volume("data", archive).archive_bytes == archive.tell()
        with tarfile.open(fileobj=io.BytesIO(archive.getvalue())) as files:
            assert files.extractfile("./file").read() == CONTENT, "the volume is unchanged"


def start(swarm, *argv, **pipes):
    program = Path(sys.executable).with_name("swarmpy")
    environment = {**os.environ, "SWARMPY_HOST": swarm.host(1)}
    return subprocess.Popen([program, *argv], env=environment, stderr=subprocess.PIPE, **pipes)


def test_a_backup_replaces_the_file_behind_a_symbolic_link(client, tmp_path):
    (tmp_path / "old.tar").write_text("older")
    (tmp_path / "link").symlink_to("old.tar")
    progress = []
    summary = client.backup_volume("data", tmp_path / "link", on_progress=progress.append)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["link", "old.tar"]
    assert (tmp_path / "old.tar").stat().st_size == summary.archive_bytes
    assert (summary.entries, summary.data_bytes) == (2, len(CONTENT))
    assert progress[-1].archive_bytes == summary.archive_bytes


@pytest.mark.parametrize("command", ["backup", "restore"])
def test_an_unusable_path_is_a_usage_error(swarm, tmp_path, command):
    for path, reason in ((tmp_path, "Is a directory"), (tmp_path / "a" / "b", "No such file")):
        result = swarm.swarmpy(1, "volume", command, "data", str(path), code=2)
        assert f"{path}: {reason}" in result.stderr


def test_a_failed_read_cancels_the_restore(client):
    class Failing(io.BytesIO):
        def read(self, size):
            if data := super().read(size):
                return data
            raise OSError(5, "Input/output error")

    with pytest.raises(InvalidInput, match="cannot read the stream: Input/output error"):
        client.restore_volume("data", Failing(plain_tar({"other": b""})), force=True)


def test_the_reason_for_a_refusal_reaches_a_client_that_is_still_sending(client):
    for _ in range(10):
        with pytest.raises(InvalidInput, match="not a tar archive"):
            client.restore_volume("data", io.BytesIO(CONTENT * 8), force=True)


@pytest.mark.usefixtures("client")
def test_a_closed_pipe_fails_the_backup(swarm):
    with start(swarm, "volume", "backup", "data", "-", stdout=subprocess.PIPE) as backup:
        backup.stdout.read(512)
        backup.stdout.close()
        assert backup.stderr.readline() == b"error: cannot write the stream: Broken pipe\n"
    assert backup.returncode == 1


def test_a_restore_that_waits_for_stdin_can_be_terminated(swarm, client):
    with start(swarm, "volume", "restore", "-f", "data", "-", stdin=subprocess.PIPE) as restore:
        until(lambda: client.volume("data").volume.HasField("hold"), 60, "the restore has begun")
        restore.send_signal(signal.SIGTERM)
        assert (restore.wait(60), restore.stderr.read()) == (130, b"")
