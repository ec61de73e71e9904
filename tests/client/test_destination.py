"""A download creates only its destination, whatever the backup contains."""

import io
import os
import tarfile
import tracemalloc
from contextlib import closing

import pytest

from swarmpy.client.data.destination import Destination, free_path, local_name
from swarmpy.errors import AlreadyExists, StorageCorrupt
from swarmpy.pb.backup_files_pb2 import (
    VOLUME_FILE_TYPE_DIRECTORY,
    VOLUME_FILE_TYPE_FILE,
    VolumeFile,
)

DIRECTORY = VolumeFile(path=b"d", type=VOLUME_FILE_TYPE_DIRECTORY, mode=0o755)
FILE = VolumeFile(path=b"f", type=VOLUME_FILE_TYPE_FILE, mode=0o640, modified_at_ms=86_400_000)


def archive(*entries):
    """An entry is a name with bytes for a file, text for a link's target, or None."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in entries:
            member = tarfile.TarInfo(name)
            member.mode = 0o6555
            if isinstance(content, bytes):
                member.size = len(content)
            else:
                member.type = tarfile.DIRTYPE if content is None else tarfile.SYMTYPE
                member.linkname = content or ""
            tar.addfile(member, io.BytesIO(content) if member.size else None)
    return buffer.getvalue()


def download(path, source, data, platform="linux"):
    with closing(Destination(path, platform)) as destination:
        destination.start(source)
        for start in range(0, len(data), 700):
            destination.write(data[start : start + 700])
        destination.publish()
    return destination.left_out


def test_a_file_keeps_its_time_and_is_not_readable_by_more_users(tmp_path):
    download(tmp_path / "new", FILE, b"x" * 5000)
    status = (tmp_path / "new").stat()
    assert (status.st_size, status.st_mtime, status.st_mode & 0o7137) == (5000, 86_400, 0)
    assert os.listdir(tmp_path) == ["new"]  # noqa: PTH208


def test_a_directory_keeps_unusual_names_and_loses_set_id_bits(tmp_path):
    names = ["a b", "[a]*", "line\nbreak", "-x", "\udcff", "back\\slash"]
    data = archive(("d/sub", None), *((f"d/sub/{name}", b"content") for name in names))
    assert download(tmp_path / "new", DIRECTORY, data) == []
    files = list((tmp_path / "new/sub").iterdir())
    assert {file.name: file.read_bytes() for file in files} == dict.fromkeys(names, b"content")
    assert {file.stat().st_mode & 0o7700 for file in files} == {0o700}


@pytest.mark.parametrize(
    "entries",
    [
        [("d/../../outside", b"x")],
        [("d/..", None), ("d/../outside", b"x")],
        [("TMP/outside", b"x")],
        [("other/file", b"x")],
        [("d/link", "TMP"), ("d/link/outside", b"x")],
        [("d/link", "."), ("d/link/file", b"x")],
    ],
)
def test_an_entry_outside_its_directory_fails_the_download(tmp_path, entries):
    def placed(text):
        return text.replace("TMP", str(tmp_path)) if isinstance(text, str) else text

    data = archive(*((placed(name), placed(content)) for name, content in entries))
    with pytest.raises(StorageCorrupt, match="outside its directory"):
        download(tmp_path / "new", DIRECTORY, data)
    assert list(tmp_path.iterdir()) == []


def test_no_file_is_written_through_a_link_of_the_same_name(tmp_path):
    with pytest.raises(AlreadyExists, match="same name"):
        download(tmp_path / "new", DIRECTORY, archive(("d/a", "b"), ("d/a", b"x")))
    assert list(tmp_path.iterdir()) == []


def test_only_links_that_stay_inside_are_created(tmp_path):
    inside = {"d/here": ".", "d/sub/up": "../file"}
    outside = {"d/absolute": "/etc", "d/sub/far": "../../x", "d/indirect": "here/../x"}
    data = archive(("d/sub", None), *inside.items(), *outside.items())
    assert download(tmp_path / "d", DIRECTORY, data) == [name.encode() for name in outside]
    links = [name for name in (*inside, *outside) if (tmp_path / name).is_symlink()]
    assert links == list(inside)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (b"..\\..\\x", "..%5C..%5Cx"),
        (b"C:x", "C%3Ax"),
        (b"nul.txt", "%6Eul.txt"),
        (b"COM1", "%43OM1"),
        (b".. ", "..%20"),
        (b"end.", "end%2E"),
        (b"a\n\xff*", "a%0A%FF%2A"),
        ("console ü.txt".encode(), "console ü.txt"),
    ],
)
def test_windows_gets_names_that_are_neither_paths_nor_devices(name, expected):
    assert local_name(name, "win32") == expected


def test_windows_gets_no_links(tmp_path):
    data = archive(("d/a:b", b"x"), ("d/link", "a:b"))
    assert download(tmp_path / "new", DIRECTORY, data, "win32") == [b"d/link"]
    assert [file.name for file in (tmp_path / "new").iterdir()] == ["a%3Ab"]


@pytest.mark.parametrize(
    ("source", "data"), [(FILE, b"new"), (DIRECTORY, archive())], ids=["f", "d"]
)
def test_a_file_that_appears_during_the_download_is_kept(tmp_path, source, data):
    path = free_path(tmp_path / "new", source.path)
    path.write_text("mine")
    with pytest.raises(AlreadyExists):
        download(path, source, data)
    assert [file.read_text() for file in tmp_path.iterdir()] == ["mine"]


def test_a_dangling_link_is_no_free_destination(tmp_path):
    (tmp_path / "link").symlink_to("absent")
    with pytest.raises(AlreadyExists):
        free_path(tmp_path, b"d/link")


def test_memory_does_not_grow_with_the_size_of_a_file(tmp_path):
    member = tarfile.TarInfo("d/large")
    member.size = 32 << 20
    with closing(Destination(tmp_path / "new")) as destination:
        tracemalloc.start()
        try:
            destination.start(DIRECTORY)
            destination.write(member.tobuf())
            for _ in range(129):  # the last one ends the archive
                destination.write(bytes(1 << 18))
            destination.publish()
            peak_bytes = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    assert (tmp_path / "new/large").stat().st_size == member.size
    assert peak_bytes < 8 << 20
