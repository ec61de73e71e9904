"""Which files of an image count as hidden by an anonymous volume."""

import io
import os
import tarfile

from swarmpy.runtime.docker.anonymous_volumes.hidden_files import hidden_files

BEFORE_S, FILLED_S, AFTER_S = 1000, 2000, 3000


def hidden(volume, files):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        for name, (content, mtime_s) in files.items():
            member = tarfile.TarInfo(f"./{name}")
            member.size, member.mtime = len(content), mtime_s
            archive.addfile(member, io.BytesIO(content))
    data.seek(0)
    with tarfile.open(fileobj=data, mode="r|") as archive:
        return list(hidden_files(archive, volume, FILLED_S))


def write(path, content, mtime_s):
    path.write_bytes(content)
    os.utime(path, (mtime_s, mtime_s))


def test_only_the_changes_of_the_image_count(tmp_path):
    for name in ("same", "edited", "longer"):
        write(tmp_path / name, b"1", BEFORE_S)
    write(tmp_path / "data", b"written by a task", AFTER_S)
    image = {
        "same": (b"1", AFTER_S),
        "edited": (b"2", BEFORE_S),
        "longer": (b"11", AFTER_S),
        "data": (b"2", AFTER_S),
        "deleted by a task": (b"1", BEFORE_S),
        "new/file": (b"1", AFTER_S),
    }
    assert hidden(tmp_path, image) == ["edited", "longer", "new/file"]


def test_links_and_pipes_in_the_volume_are_not_opened(tmp_path):
    volume = tmp_path / "volume"
    volume.mkdir()
    write(tmp_path / "outside", b"1", BEFORE_S)
    (volume / "link").symlink_to(tmp_path / "outside")
    (volume / "directory").symlink_to(tmp_path)
    os.mkfifo(volume / "pipe")
    names = ("link", "directory/outside", "pipe")
    assert hidden(volume, dict.fromkeys(names, (b"2", AFTER_S))) == []
