"""Volume archives: what they keep, how GNU tar reads them, and what a restore refuses."""

import asyncio
import gzip
import hashlib
import io
import json
import lzma
import os
import socket
import stat
import subprocess
import tarfile
import zlib
from compression import zstd
from contextlib import suppress

import pytest

from swarmpy.core.storage.volumes.archive import ArchiveVerifier
from swarmpy.errors import InvalidInput, StorageCorrupt, StorageFull, WrongState
from swarmpy.interfaces.volume_data import Staging
from swarmpy.runtime.storage.volume_data.archive_writer import _headers, write_archive
from swarmpy.runtime.storage.volume_data.entry import Entry, Totals
from swarmpy.runtime.storage.volume_data.staging import opened
from tests.runtime.volume_data.make_golden import GOLDEN
from tests.runtime.volume_data.trees import MEBIBYTE, VOLUME, Node, describe, write_sparse
from tests.support.conformance.volume_data import (
    BufferStream,
    QueueStream,
    export,
    plain_tar,
    restore,
)

ALL_METADATA = ("--numeric-owner", "--xattrs", "--xattrs-include=*", "--acls")


def tar(*argv, data=None):
    done = subprocess.run(["tar", *argv], input=data, capture_output=True, check=True)
    assert [line for line in done.stderr.splitlines() if b"implausibly old" not in line] == []
    return done.stdout


def tar_of(*members):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, kind, target in members:
            member = tarfile.TarInfo(name)
            member.type, member.linkname = kind, target
            member.uid, member.gid = os.getuid(), os.getgid()
            archive.addfile(member)
    return buffer.getvalue()


@pytest.mark.system
async def test_a_restore_keeps_everything(everything, target):
    archive = await export(*everything.side)
    assert len(archive) < MEBIBYTE, "holes are not stored"
    result = await restore(*target.side, archive)
    assert describe(target.root) == describe(everything.root)
    assert (result.entries, result.warnings) == (len(describe(target.root)), ())


@pytest.mark.system
async def test_frame_boundaries_do_not_matter(everything, target):
    archive, verifier = await export(*everything.side), ArchiveVerifier()
    await target.data.import_archive(VOLUME, "move", BufferStream(archive, frame_bytes=333))
    assert describe(target.staged_tree) == describe(everything.root)
    for offset in range(0, len(archive), 333):
        assert not verifier.is_complete
        verifier.update(archive[offset : offset + 333])
    assert verifier.is_complete


@pytest.mark.system
async def test_gnu_tar_extracts_the_same_tree(everything, tmp_path):
    archive = await export(*everything.side)
    (tmp_path / "out").mkdir()
    tar("-xp", *ALL_METADATA, "-C", tmp_path / "out", data=archive)
    assert describe(tmp_path / "out") == describe(everything.root)
    assert hashlib.sha256(archive[:-512]).hexdigest().encode() in archive[-512:]


@pytest.mark.parametrize(
    "flags",
    [("--posix", *ALL_METADATA), ("--posix", "-z", *ALL_METADATA), ("--format=gnu",)],
    ids=["pax", "gzip", "gnu"],
)
@pytest.mark.system
async def test_an_archive_from_gnu_tar_is_restored_as_gnu_tar_extracts_it(
    everything, target, tmp_path, flags
):
    write_sparse(everything.root / "many holes", 40 * 65536, range(0, 40 * 65536, 65536))
    tar("-cSf", tmp_path / "archive", *flags, "-C", everything.root, ".")
    (tmp_path / "out").mkdir()
    tar("-xpf", tmp_path / "archive", *ALL_METADATA, "-C", tmp_path / "out")
    [warning] = (await restore(*target.side, (tmp_path / "archive").read_bytes())).warnings
    assert "has no checksum" in warning
    assert describe(target.root) == describe(tmp_path / "out")


async def test_an_archive_from_macos_is_restored_without_apples_metadata(target):
    apple = {
        "LIBARCHIVE.xattr.com.apple.provenance": "AQJhYmM",
        "SCHILY.xattr.com.apple.provenance": "\1\2abc",
    }
    members = {
        "._.": {},
        "./": apple,
        "./._sql": {},
        "./sql/": apple,
        "./sql/._init.sql": {},
        "./sql/init.sql": apple | {"SCHILY.xattr.user.kept": "yes"},
        "./._plain": {},
        "./plain": {},
        "./._alone": {},
        "./other": apple,
    }
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, headers in members.items():
            member = tarfile.TarInfo(name)
            member.type = tarfile.DIRTYPE if name.endswith("/") else tarfile.REGTYPE
            member.uid, member.gid, member.mode = os.getuid(), os.getgid(), 0o755
            member.pax_headers = headers
            archive.addfile(member)
    result = await restore(*target.side, buffer.getvalue())
    restored = {str(path.relative_to(target.root)) for path in target.root.rglob("*")}
    assert restored == {"sql", "sql/init.sql", "._plain", "plain", "._alone", "other"}
    assert os.getxattr(target.root / "sql/init.sql", "user.kept") == b"yes"
    assert result.entries == 7
    skipped, _no_checksum = result.warnings
    assert "com.apple.provenance" in skipped


@pytest.mark.system
async def test_acls_in_text_form_are_restored(everything, target):
    archive = tar("-c", "--acls", "--numeric-owner", "-C", everything.root, "shared")
    await restore(*target.side, archive)
    assert describe(target.root / "shared") == describe(everything.root / "shared")


@pytest.mark.usefixtures("_root")
@pytest.mark.parametrize(
    "golden", sorted(GOLDEN.glob("archive-*.tar.gz")), ids=lambda path: path.name
)
@pytest.mark.system
async def test_archives_of_every_format_version_can_be_restored(target, golden):
    assert (await restore(*target.side, golden.read_bytes())).warnings == ()
    expected = golden.with_name(golden.name.replace(".tar.gz", ".json"))
    assert describe(target.root) == json.loads(expected.read_text())


async def test_sizes_beyond_the_8_gib_of_a_ustar_header(source, target, tmp_path):
    size = 20 << 30
    write_sparse(source.root / "sparse", size, [size - 4096])
    await restore(*target.side, await export(*source.side))
    with (target.root / "sparse").open("rb") as file:
        assert (file.seek(-4096, os.SEEK_END), file.read(7)) == (size - 4096, b"data at")

    with (tmp_path / "dense.tar").open("wb") as file:
        file.write(_headers(Entry(b"dense", stat.S_IFREG), size, {}))
        file.truncate(file.tell() + size + 10240)
    assert tar("-tvf", tmp_path / "dense.tar").split()[2] == b"%d" % size


async def test_a_newer_format_version_is_refused(source, target):
    archive = (await export(*source.side)).replace(b"archive 1", b"archive 2")
    with pytest.raises(InvalidInput, match="format version 2, but this node reads 1"):
        await restore(*target.side, archive)


@pytest.mark.usefixtures("_root")
@pytest.mark.system
async def test_sockets_and_device_nodes_are_left_out(source, target, monkeypatch):
    monkeypatch.chdir(source.root)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("socket")
    os.mknod("whiteout", stat.S_IFCHR)
    os.link("whiteout", "whiteout 2")
    stream = BufferStream()
    result = await source.data.export_archive(VOLUME, stream)
    assert result.warnings[0] == "skipped the device node 'whiteout'"
    await restore(*target.side, bytes(stream.sent))
    assert list(target.root.iterdir()) == []


async def test_changes_during_an_export_stay_inside_the_volume(source, target, tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside" / "file").write_text("secret")
    (source.root / "a").write_bytes(b"x" * MEBIBYTE)
    (source.root / "b").mkdir()
    (source.root / "c").touch()
    archive, totals = bytearray(), Totals()

    def change_while_reading(data):
        if data.startswith(b"xxx") and (source.root / "c").exists():
            os.truncate(source.root / "a", 10)
            (source.root / "b").rmdir()
            (source.root / "b").symlink_to(tmp_path / "outside")
            (source.root / "c").unlink()
        archive.extend(data)

    await asyncio.sleep(0.02)  # a later change gets a later ctime
    with opened(source.root) as root:
        write_archive(root, change_while_reading, totals)
    assert b"secret" not in archive
    assert totals.result().warnings == ("'a' changed while it was read",)
    await restore(*target.side, bytes(archive))
    assert sorted(path.name for path in target.root.iterdir()) == ["a", "b"]


async def assert_refused(target, archive, errors, match=None):
    before = describe(target.root)
    with pytest.raises(errors, match=match):
        await restore(*target.side, archive)
    assert describe(target.root) == before
    assert list(target.staging.iterdir()) == []


@pytest.mark.slow
@pytest.mark.parametrize("compress", [bytes, gzip.compress], ids=["plain", "gzip"])
async def test_any_truncation_or_change_is_detected(source, target, compress):
    (source.root / "file").write_bytes(b"content" * 100)
    write_sparse(source.root / "sparse", MEBIBYTE, [0])
    (target.create() / "old").write_text("old")
    archive = compress(await export(*source.side))
    errors = (StorageCorrupt, InvalidInput, WrongState)
    for length in {*range(512, len(archive), 512), len(archive) - 1}:
        await assert_refused(target, archive[:length], StorageCorrupt, "truncated")
    for at in range(10, len(archive), len(archive) // 120):
        changed = archive[:at] + bytes([archive[at] ^ 0x55]) + archive[at + 1 :]
        with suppress(OSError, EOFError, zlib.error):
            if gzip.decompress(changed) == gzip.decompress(archive):
                continue  # another encoding of the same data
        await assert_refused(target, changed, errors)


async def test_a_zstd_archive_is_restored(source, target):
    (source.root / "file").write_bytes(b"content" * 100)
    archive = await export(*source.side)
    await restore(*target.side, zstd.compress(archive[:1000]) + zstd.compress(archive[1000:]))
    assert describe(target.root) == describe(source.root)


@pytest.mark.parametrize(
    ("archive", "error", "message"),
    [
        (zstd.compress(plain_tar({"a": b""}))[:-1], StorageCorrupt, "truncated"),
        (zstd.compress(plain_tar({"a": b""})) + b"more data", StorageCorrupt, "its zstd data"),
        (b"", InvalidInput, "the archive is empty"),
        (b"SELECT 1;\n" * 100, InvalidInput, "not a tar archive"),
        (bytes(10240), InvalidInput, "no entries"),
        (lzma.compress(plain_tar({"a": b""})), InvalidInput, "compressed with xz"),
        (tar_of(("a", tarfile.REGTYPE, ""))[:512], StorageCorrupt, "truncated"),
        (tar_of(("a", tarfile.REGTYPE, "")) * 2, StorageCorrupt, "data follows its end marker"),
        (tar_of(("d/" * 600 + "a", tarfile.REGTYPE, "")), InvalidInput, "more than 512 levels"),
        (tar_of(("n" * 300, tarfile.REGTYPE, "")), WrongState, "File name too long"),
        (tar_of(("a", tarfile.CHRTYPE, "")), InvalidInput, "'a' is a device node"),
        (tar_of(("a", tarfile.BLKTYPE, "")), InvalidInput, "'a' is a device node"),
        (tar_of((".", tarfile.SYMTYPE, "a")), InvalidInput, "not a valid path"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_invalid_input_is_refused(target, archive, error, message):
    (target.create() / "old").write_text("old")
    await assert_refused(target, archive, error, message)


FILE, HARD, SYMBOLIC = tarfile.REGTYPE, tarfile.LNKTYPE, tarfile.SYMTYPE
UP = "../../../outside"
"""From the staging copy to a directory in the test's temporary directory."""


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ([(f"{UP}/victim", FILE, "")], "contains '..'"),
        ([(f"a/../{UP}/victim", FILE, "")], "contains '..'"),
        ([("{outside}/victim", FILE, "")], "is an absolute path"),
        ([("link", SYMBOLIC, "{outside}"), ("link/victim", FILE, "")], "leads through 'link'"),
        ([("link", SYMBOLIC, UP), ("link/a/b", tarfile.DIRTYPE, "")], "leads through 'link'"),
        ([("hard", HARD, "{outside}/victim")], "is a hard link, and its target .* absolute"),
        ([("hard", HARD, f"{UP}/victim")], "is a hard link, and its target .* contains"),
        ([("link", SYMBOLIC, UP), ("hard", HARD, "link/victim")], "not an earlier entry"),
    ],
)
async def test_entries_that_point_outside_are_refused(target, tmp_path, members, message):
    outside = tmp_path / "target" / "outside"
    target.create()
    outside.mkdir()
    (outside / "victim").write_text("untouched")
    before = describe(outside)
    filled = [
        (a.format(outside=outside), kind, b.format(outside=outside)) for a, kind, b in members
    ]
    await assert_refused(target, tar_of(*filled), InvalidInput, message)
    assert describe(outside) == before
    assert (outside / "victim").stat().st_nlink == 1


@pytest.mark.parametrize("kind", [FILE, tarfile.DIRTYPE, tarfile.FIFOTYPE])
async def test_an_entry_replaces_a_symbolic_link_instead_of_following_it(target, tmp_path, kind):
    victim = tmp_path / "victim"
    victim.mkdir() if kind == tarfile.DIRTYPE else victim.write_text("untouched")
    before = describe(victim)
    members = ("link", SYMBOLIC, str(victim)), ("hard", HARD, "link"), ("link", kind, "")
    await restore(*target.side, tar_of(*members))
    assert describe(victim) == before
    assert not (target.root / "link").is_symlink()
    assert (target.root / "hard").is_symlink()


@pytest.mark.usefixtures("_root")
@pytest.mark.system
async def test_an_archive_without_a_root_entry_keeps_the_owner_of_the_root(target):
    os.chown(target.create(), 999, 999)
    target.root.chmod(0o700)
    await restore(*target.side, plain_tar({"a/b/c": b"1", "d": b"2", "a/e": b"3"}))
    found = describe(target.root)
    assert (found["."]["owner"], found["."]["mode"]) == ([999, 999], "0o40700")
    assert sorted(found) == [".", "a", "a/b", "a/b/c", "a/e", "d"]


@pytest.mark.system
async def test_a_full_disk_keeps_the_old_data(small_target):
    (small_target.create() / "old").write_text("old")
    archive = plain_tar({"large": b"x" * 3 * MEBIBYTE})
    message = "cannot write 'large' in volume 'data': No space left"
    await assert_refused(small_target, archive, StorageFull, message)


async def test_a_restarted_daemon_finds_the_old_or_the_new_data(source, target, tmp_path):
    (source.root / "new").write_bytes(b"x" * 100_000)
    (target.create() / "old").write_text("old")
    archive, old = await export(*source.side), describe(target.root)
    sending, receiving = QueueStream.pair()
    importing = asyncio.create_task(target.data.import_archive(VOLUME, "one", receiving))
    for offset in (0, 20_000, 40_000):
        await sending.send(archive[offset : offset + 20_000])
    importing.cancel()
    await asyncio.wait([importing])
    with pytest.raises(WrongState, match="incomplete"):
        await Node(tmp_path / "target").data.commit(VOLUME, "one")
    await Node(tmp_path / "target").data.import_archive(VOLUME, "one", BufferStream(archive))
    assert describe(target.root) == old
    for _ in range(2):
        await Node(tmp_path / "target").data.commit(VOLUME, "one")
        assert describe(target.root) == describe(source.root)
    await Node(tmp_path / "target").data.discard(Staging(VOLUME.id, "one"))
    assert describe(target.root) == describe(source.root)


async def test_a_staging_directory_of_version_1_can_be_committed(target):
    target.staged_tree.mkdir(parents=True)
    (target.staged_tree / "file").write_text("new")
    target.staged_tree.with_name("ready.1").write_text(f"{target.staged_tree.stat().st_ino}\n")
    await target.data.commit(VOLUME, "move")
    assert (target.root / "file").read_text() == "new"
