"""Every supported restic lists and dumps files with their exact names."""

import io
import os
import tarfile

import pytest

from swarmpy.pb.backup_files_pb2 import VOLUME_FILE_TYPE_FILE, VOLUME_FILE_TYPE_LINK

pytestmark = [pytest.mark.system, pytest.mark.long]

FOLDER = b"[a]*\xfe"
NAMES = [b"-x", b"a b", b"line\n", b"m\n\xff", b"m\n\xfe", "\ufffd".encode(), b"\xe2\x82"]


async def test_unusual_names_are_listed_and_dumped(engine, access, tmp_path):
    folder = tmp_path / "data" / os.fsdecode(FOLDER)
    (folder / "sub/deeper").mkdir(parents=True)
    (folder / "link").symlink_to("/etc")
    for name in NAMES:
        (folder / os.fsdecode(name)).write_bytes(name)
    snapshot_id = (await engine.backup(access, folder.parent, {}, 1000)).snapshot_id

    async def listed(path):
        return {file.path: file async for file in engine.files(access, snapshot_id, path)}

    async def dumped(path):
        return b"".join(
            [data async for data in engine.dump(access, snapshot_id, os.fsdecode(path))]
        )

    assert (list(await listed(b"")), await listed(b"*")) == ([FOLDER], {})
    files = await listed(FOLDER)
    assert next(iter(files)) == FOLDER
    assert files.keys() == {FOLDER, *(FOLDER + b"/" + name for name in (*NAMES, b"sub", b"link"))}
    assert files[FOLDER + b"/link"].type == VOLUME_FILE_TYPE_LINK
    file = files[FOLDER + b"/m\n\xff"]
    assert (file.type, file.size_bytes) == (VOLUME_FILE_TYPE_FILE, 3)
    assert (await listed(file.path), await dumped(file.path)) == ({file.path: file}, b"m\n\xff")
    with tarfile.open(fileobj=io.BytesIO(await dumped(FOLDER))) as archive:
        names = set(map(os.fsencode, archive.getnames()))
    assert names == files.keys() - {FOLDER} | {FOLDER + b"/sub/deeper"}
