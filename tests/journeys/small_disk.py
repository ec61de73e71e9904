"""A test host's own ext4 disk, which holds the engine's data, the state directory and /tmp."""

import contextlib
import errno
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.e2e.hosts import Host, run
from tests.e2e.paths import REPO_ROOT

SIZE = "4G"
"""Above the default threshold of disk pressure. The filler takes no space on this machine."""
REFILL_S = 0.5


def attach(host: Host) -> None:
    """Give the disk to a host that has not started yet. It is removed with the host."""
    image, disk = host.root / "disk.img", _mount_point(host)
    run("mkfs.ext4", "-q", "-m0", "-Elazy_journal_init", str(image), SIZE)
    disk.mkdir()
    run("mount", "-o", "loop,noinit_itable", str(image), str(disk))
    for name in ("data", "swarmpy"):
        (disk / name).mkdir(0o700)
        (host.root / name).mkdir()
        run("mount", "--bind", str(disk / name), str(host.root / name))
    (disk / "tmp").mkdir()
    (disk / "tmp").chmod(0o1777)
    (host.root / "exec").mkdir()
    host.reset_kernel_state()  # only a new mount namespace has these mounts


def is_attached(host: Host) -> bool:
    return _mount_point(host).is_mount()


def mount_tmp(host: Host, test_directory: Path) -> None:
    """Cover the host's /tmp at each boot. The tests' own directories in it stay visible."""
    tmp = _mount_point(host) / "tmp"
    needed = (host.root, test_directory, REPO_ROOT)
    for name in {path.parts[2] for path in needed if path.is_relative_to("/tmp")}:
        (tmp / name).mkdir(exist_ok=True)
        host.exec("mount", "--rbind", f"/tmp/{name}", str(tmp / name))
    host.exec("mount", "--rbind", str(tmp), "/tmp")


@contextlib.contextmanager
def filled(host: Host) -> Iterator[None]:
    """Keep the disk full. Like a growing log, the filler also takes any space that is freed."""
    assert is_attached(host), "the row needs small_disk=True"
    filler = _mount_point(host) / "filler"
    done = threading.Event()

    def refill() -> None:
        while not done.wait(REFILL_S):
            _grow(filler)

    _grow(filler)
    with ThreadPoolExecutor(1) as pool:
        refilling = pool.submit(refill)
        try:
            paths = ("/tmp", f"{host.root}/data", f"{host.root}/swarmpy")
            usage = host.exec("df", "--output=pcent", *paths).split()[1:]
            assert usage == ["100%"] * len(paths), usage
            yield
        finally:
            done.set()
            refilling.result()
            filler.unlink()


def _grow(filler: Path) -> None:
    with filler.open("ab") as file:
        for step_bytes in (64 << 20, 4096):
            try:
                while True:
                    os.posix_fallocate(file.fileno(), filler.stat().st_size, step_bytes)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise


def _mount_point(host: Host) -> Path:
    return host.root / "disk"
