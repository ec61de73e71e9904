"""Directory trees with every kind of entry, and nodes that keep volumes in plain directories."""

import hashlib
import os
import stat
import subprocess
from pathlib import Path

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.runtime.process.volume_directories import PlainVolumeDirectories
from swarmpy.runtime.storage.volume_data.local import LocalVolumeData

VOLUME = Volume(id="v1", spec=VolumeSpec(name="data"))
MEBIBYTE = 1 << 20
CAP_NET_RAW = bytes.fromhex("0100000200200000000000000000000000000000")


class LaterClock(SystemClock):
    """Makes files look `offset_s` older than they are."""

    offset_s = 0.0

    def now(self):
        return super().now() + self.offset_s


class Node:
    def __init__(self, directory: Path):
        self.clock = LaterClock()
        self.staging, self.root = directory / "staging", directory / "volumes" / "data"
        directories = PlainVolumeDirectories(self.root.parent, self.staging, lambda _volume: False)
        self.data = LocalVolumeData(directories, self.clock)
        self.side = (self.data, VOLUME)
        self.staged_tree = self.staging / "v1.move" / "tree"

    def create(self) -> Path:
        self.root.mkdir(parents=True)
        return self.root


def write_sparse(path: Path, size: int, offsets) -> None:
    with path.open("wb") as file:
        file.truncate(size)
        for offset in offsets:
            file.seek(offset)
            file.write(b"data at %d" % offset)


def populate(root: Path) -> None:
    """Create one of everything. Needs root. The result is the same in every run."""
    deep = root / ("d" * 200) / ("é" * 100)
    deep.mkdir(parents=True)
    (deep / "file").write_bytes(b"long path")
    (root / "empty directory").mkdir()
    (root / "empty").touch()
    (root / "plain").write_bytes(bytes(range(256)) * 5)
    for name in ("not utf-8 \udcff", "line\nbreak", "\udcfe" * 200, "-", "a=b"):
        (root / name).write_bytes(b"name")
    (root / "setuid").write_bytes(b"program")
    os.link(root / "plain", deep / "hard link")
    os.link(root / "plain", root / "z hard link")
    (root / "relative").symlink_to("plain")
    (root / "absolute").symlink_to(f"/proc/self/{'missing' * 30}")
    os.link(root / "relative", root / "second name of a symlink", follow_symlinks=False)
    os.mkfifo(root / "fifo")
    write_sparse(root / "sparse", 9 * MEBIBYTE + 5, [0, 3 * MEBIBYTE, 5 * MEBIBYTE + 100])
    write_sparse(deep / "only a hole", MEBIBYTE, [])
    write_sparse(root / "ends with data", MEBIBYTE, [MEBIBYTE])
    (root / "shared").mkdir()
    (root / "shared" / "without the default ACL").touch()
    for number, path in enumerate([root, *sorted(root.rglob("*"))]):
        os.chown(path, 1000 + number, 3_000_000 + number, follow_symlinks=False)
        if not path.is_symlink():
            path.chmod(0o750 if path.is_dir() else 0o640)
    (root / "setuid").chmod(0o6755)
    (root / "shared").chmod(0o3770)
    (root / "empty directory").chmod(0o500)
    os.setxattr(root / "setuid", "security.capability", CAP_NET_RAW)
    os.setxattr(root / "plain", "user.odd=name%3D", b"\0binary\n\xff")
    os.setxattr(root / "sparse", "user.note", b"sparse")
    os.setxattr(root, "user.root", b"root")
    os.setxattr(root / "relative", "trusted.link", b"link", follow_symlinks=False)
    for flags, name in (("-m", "plain"), ("-m", "shared"), ("-dm", "shared")):
        subprocess.run(["setfacl", flags, "u:1234:rw,g:77:r", root / name], check=True)
    for number, path in enumerate([root, *sorted(root.rglob("*"))]):
        os.utime(path, ns=(0, 1_700_000_000_123_456_789 + number), follow_symlinks=False)
    os.utime(root / "empty", ns=(0, -1_500_000_000))


def describe(root: Path, *, with_blocks: bool = True) -> dict[str, dict]:
    """Return everything about a tree that a copy must keep."""
    described, first_names = {}, {}
    for path in [root, *sorted(root.rglob("*"))]:
        status, name = path.lstat(), str(path.relative_to(root))
        names = os.listxattr(path, follow_symlinks=False)
        entry = described[name] = {
            "mode": oct(status.st_mode),
            "owner": [status.st_uid, status.st_gid],
            "mtime": status.st_mtime_ns,
            "device": status.st_rdev,
            "first name": first_names.setdefault(status.st_ino, name),
            "xattrs": {key: os.getxattr(path, key, follow_symlinks=False).hex() for key in names},
        }
        if stat.S_ISLNK(status.st_mode):
            entry["target"] = str(path.readlink())
        elif stat.S_ISREG(status.st_mode):
            entry["content"] = hashlib.sha256(path.read_bytes()).hexdigest()
            if with_blocks:
                entry["allocated MiB"] = round(status.st_blocks * 512 / MEBIBYTE)
    return described
