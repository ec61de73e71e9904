"""Usage samples on cgroup v2, compared with the engine's own statistics."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarmpy.runtime.docker.state import read_usage
from swarmpy.runtime.docker.usage import CGROUP_ROOT, find_cgroup
from tests.e2e.cluster import until
from tests.e2e.paths import REPO_ROOT

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

MIB = 1 << 20
STEP_S = 300
DIRECTORY = Path("/run/engine")
URL = f"unix://{DIRECTORY}/docker.sock"
PATH = f"{REPO_ROOT}/.tools/engine/usr/bin:{os.environ['PATH']}"
WORKLOAD = (
    "/busybox dd if=/dev/zero of=/dev/shm/memory bs=1M count=16; "
    "/busybox dd if=/dev/zero of=/disk/cache bs=1M count=32; echo ready; exec /busybox sleep 3600"
)


def run(*argv: str | Path, stdin: bytes = b"") -> bytes:
    return subprocess.run(argv, input=stdin, stdout=subprocess.PIPE, check=True).stdout


def docker(*args: str, stdin: bytes = b"") -> str:
    return run("docker", "-H", URL, *args, stdin=stdin).decode().strip()


@contextlib.contextmanager
def serving(socket: Path, *argv: str | Path) -> Iterator[None]:
    with subprocess.Popen([*argv, "--log-level=error"], env={"PATH": PATH}) as daemon:
        try:
            until(socket.exists, STEP_S, f"{argv[0]} listens")
            yield
        finally:
            daemon.terminate()


@pytest.fixture
def engine() -> Iterator[None]:
    """An engine on cgroup v2, with an image and a disk that has a page cache."""
    (DIRECTORY / "disk").mkdir(parents=True)
    run("modprobe", "-a", "loop", "crc32c_generic", "ext4")
    run("mkfs.ext4", "-q", DIRECTORY / "disk.img", "64M")
    run("mount", "-o", "loop", DIRECTORY / "disk.img", DIRECTORY / "disk")
    run("mount", "-t", "cgroup2", "none", CGROUP_ROOT)
    # The engine would wait only 15 s for a containerd of its own, too little under emulation.
    containerd, runtime = shutil.which("containerd", path=PATH), DIRECTORY / "containerd.sock"
    flags = [f"--host={URL}", f"--data-root={DIRECTORY}/data", f"--containerd={runtime}"]
    flags += ["--bridge=none", "--iptables=false", "--ip6tables=false"]
    with (
        serving(runtime, containerd, f"--address={runtime}", f"--root={DIRECTORY}/containerd"),
        serving(DIRECTORY / "docker.sock", REPO_ROOT / "scripts/dockerd", *flags),
    ):
        docker("import", "-", "busybox", stdin=run("tar", "-hcC", "/bin", "busybox"))
        yield
    run("umount", "--lazy", CGROUP_ROOT, DIRECTORY / "disk")


@pytest.mark.usefixtures("engine")
async def test_a_containers_cgroup_files_agree_with_the_engine() -> None:
    options = ("--detach", "--network=none", f"--volume={DIRECTORY}/disk:/disk")
    container = docker("run", *options, "busybox", "/busybox", "sh", "-c", WORKLOAD)
    until(lambda: "ready" in docker("logs", container), STEP_S, "the container has written both")
    pid = docker("inspect", "--format={{.State.Pid}}", container)
    cgroup = find_cgroup(Path(f"/proc/{pid}/cgroup").read_text(), container)

    reported, usage = await read_usage(URL, container), cgroup.read()
    assert usage.cpu_seconds == pytest.approx(reported.cpu_seconds, rel=0.1)
    assert usage.cpu_seconds > 0
    assert usage.memory_bytes == pytest.approx(reported.memory_bytes, abs=MIB)
    with_cache = int((cgroup.memory / "memory.current").read_bytes())
    assert 16 * MIB <= usage.memory_bytes <= with_cache - 30 * MIB

    docker("rm", "--force", container)
    assert cgroup.read() is None
