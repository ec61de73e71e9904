"""The real restic with an S3 server, an append-only server, and sparse files."""

import asyncio
import os
import subprocess
from contextlib import contextmanager

import pytest

from swarmpy.errors import NotFound, PermissionDenied, StorageFull, Unavailable
from swarmpy.pb.backups_pb2 import RepositoryAccess
from tests.conformance.test_backup_engine import AT_MS, stream
from tests.e2e.kubernetes.real_clients import tool
from tests.support.servers.pebble import free_ports, wait_for_port

pytestmark = pytest.mark.long

KEYS = {"AWS_ACCESS_KEY_ID": "test-access-key", "AWS_SECRET_ACCESS_KEY": "test-secret-key"}
MIB = 1 << 20


@contextmanager
def rclone(directory, *arguments):
    directory.mkdir()
    [port] = free_ports(1)
    argv = [tool("SWARMPY_TEST_RCLONE"), "serve", *arguments, f"--addr=127.0.0.1:{port}", directory]
    with subprocess.Popen(argv, stderr=subprocess.DEVNULL) as server:
        try:
            wait_for_port(port)
            yield f"http://127.0.0.1:{port}"
        finally:
            server.kill()


@pytest.fixture
def s3_url(tmp_path):
    with rclone(tmp_path / "s3", "s3", f"--auth-key={','.join(KEYS.values())}") as url:
        yield url


@pytest.fixture
def append_only_url(tmp_path):
    with rclone(tmp_path / "rest", "restic", "--append-only") as url:
        yield url


def bucket(url, **changed):
    """Without keys, restic would ask a cloud's metadata address for some."""
    return RepositoryAccess(location=f"s3:{url}/new", password="pw", environment=KEYS | changed)


async def test_a_missing_bucket_is_not_found_and_then_created(engine, s3_url):
    with pytest.raises(NotFound, match="bucket does not exist"):
        await engine.open(bucket(s3_url))
    assert await engine.init(bucket(s3_url))


@pytest.mark.parametrize("key", KEYS)
async def test_wrong_credentials_are_named_by_every_command(engine, s3_url, key):
    access = bucket(s3_url, **{key: "mistyped"})
    results = await asyncio.gather(
        engine.open(access),
        engine.snapshots(access, {}),
        engine.backup_stream(access, "f", stream(b"x"), {}, AT_MS),
        return_exceptions=True,
    )
    assert [type(error) for error in results] == [PermissionDenied] * 3
    assert all("credentials" in error.remedy for error in results)


async def test_a_refused_connection_is_named(engine):
    with pytest.raises(Unavailable, match="connection refused"):
        await engine.open(bucket(f"http://127.0.0.1:{free_ports(1)[0]}"))


async def test_a_snapshot_that_the_storage_keeps_is_an_error(engine, append_only_url):
    access = RepositoryAccess(location=f"rest:{append_only_url}/", password="pw")
    await engine.init(access)
    saved = await engine.backup_stream(access, "f", stream(b"x"), {}, AT_MS)
    with pytest.raises(PermissionDenied, match="cannot remove snapshots"):
        await engine.forget(access, [saved.snapshot_id], prune=True)
    assert len(await engine.snapshots(access, {})) == 1


@pytest.fixture
def small_disk(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root: run scripts/test --ci as root")
    (path := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", path], check=True)
    yield path
    subprocess.run(["umount", path], check=True)


@pytest.fixture
def has_sparse_option(engine):
    del engine  # it selects the version
    return b"--sparse" in subprocess.check_output(["restic", "restore", "--help"])


async def test_a_sparse_file_stays_sparse_or_is_refused_before_it_fills_the_disk(
    engine, access, tmp_path, small_disk, has_sparse_option
):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/image").write_bytes(b"x")
    os.truncate(tmp_path / "data/image", 64 * MIB)
    await engine.backup(access, tmp_path / "data", {}, AT_MS)
    [snapshot] = await engine.snapshots(access, {})
    if has_sparse_option:
        await engine.restore(access, snapshot, small_disk)
        assert (small_disk / "image").stat().st_blocks * 512 <= MIB
        assert (small_disk / "image").read_bytes() == b"x".ljust(64 * MIB, b"\0")
    else:
        with pytest.raises(StorageFull, match=r"needs 64 MiB.*room for 15 MiB"):
            await engine.restore(access, snapshot, small_disk)
        assert not (small_disk / "image").exists()
