"""Test hosts on one machine: network namespaces on a bridge, each with its own Docker Engine.

Host hN is the namespace PREFIX-hN with eth0 = NET.(10+N)/24. The bridge is in PREFIX-fab.

Design constraints:
- Hosts are entered with `nsenter --net`. `ip netns exec` mounts a new /sys, which hides cgroup v1.
- Each host has a persistent mount namespace. `docker exec` into a container that outlived its
  dockerd (--live-restore) fails if dockerd restarts in a different mount namespace.
- Pid files must be removed after kill -9, or dockerd mistakes a zombie containerd for a live one.
"""

import contextlib
import glob
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

PREFIX = os.environ.get("SWARMPY_HOSTS_PREFIX", "sph")
NET = os.environ.get("SWARMPY_HOSTS_NET", "10.99.0")
ROOT = Path(os.environ.get("SWARMPY_HOSTS_ROOT", "/tmp/swarmpy-hosts"))
FABRIC = f"{PREFIX}-fab"
FABRIC_FILE = f"/run/netns/{FABRIC}"
BOOT_SYSCTLS = (
    "-e",
    "net.ipv4.ip_forward=0",  # an engine that has to enable it also sets FORWARD to DROP
    "net.bridge.bridge-nf-call-iptables=0",  # as after the daemon has loaded br_netfilter
    "net.bridge.bridge-nf-call-ip6tables=0",
)
DOCKERD = Path(__file__).parents[2] / "scripts/dockerd"
IMAGES = ROOT / "images.tar"


def run(*argv: str, check: bool = True, timeout_s: float = 60) -> str:
    """Run a command and return its stdout. On failure, the error includes its stderr."""
    result = subprocess.run(argv, capture_output=True, text=True, timeout=timeout_s, check=False)
    if check and result.returncode:
        raise RuntimeError(f"{' '.join(argv)}: exit {result.returncode}: {result.stderr.strip()}")
    return result.stdout


def run_detached(argv: Sequence[str], log: Path, **environment: str) -> None:
    """Start a program that outlives this process, appending its output to `log`."""
    with log.open("ab") as out:
        subprocess.run(
            ["setsid", "--fork", *argv],
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=out,
            check=True,
            env={**os.environ, **environment},
        )


def _create_mount_namespace(file: Path) -> None:
    """Create a private mount namespace that lasts as long as it is mounted on `file`.

    The kernel mounts a namespace only in one with a lower id. Linux 6.18 gives each processor its
    own range of ids, so only some processors yield an id above that of the current namespace.
    """
    file.touch()
    unshare = ("unshare", f"--mount={file}", "--propagation", "private", "true")
    *others, last = sorted(os.sched_getaffinity(0))
    for processor in others:
        with contextlib.suppress(RuntimeError):
            run("taskset", "--cpu-list", str(processor), *unshare)
            return
    run("taskset", "--cpu-list", str(last), *unshare)


@dataclass(frozen=True, slots=True)
class Host:
    """One test host. `number` starts at 1."""

    number: int

    @property
    def name(self) -> str:
        return f"h{self.number}"

    @property
    def namespace(self) -> str:
        return f"{PREFIX}-{self.name}"

    @property
    def address(self) -> str:
        return f"{NET}.{10 + self.number}"

    @property
    def veth_name(self) -> str:
        return f"v{PREFIX}{self.number}"

    @property
    def root(self) -> Path:
        return ROOT / self.name

    @property
    def docker_host(self) -> str:
        return f"unix://{self.root}/docker.sock"

    @property
    def _mounts(self) -> Path:
        return ROOT / "mnt" / self.name

    @property
    def namespace_files(self) -> list[str]:
        return [f"/run/netns/{self.namespace}", str(self._mounts)]

    def inside(self, *argv: str) -> list[str]:
        """Return the command that runs `argv` in this host."""
        enter = ["nsenter", f"--net=/run/netns/{self.namespace}"]
        if self._mounts.exists():
            enter.append(f"--mount={self._mounts}")
        return [*enter, *argv]

    def exec(self, *argv: str, check: bool = True, timeout_s: float = 60) -> str:
        return run(*self.inside(*argv), check=check, timeout_s=timeout_s)

    def docker(self, *argv: str, check: bool = True) -> str:
        return run("docker", "-H", self.docker_host, *argv, check=check)

    # Setup

    def create_network(self, mac: str | None = None) -> None:
        """Create the namespace and connect it to the bridge."""
        run("ip", "netns", "add", self.namespace)
        run("ip", "link", "add", self.veth_name, "netns", FABRIC, "type", "veth",
            "peer", "name", "eth0", "netns", self.namespace)  # fmt: skip
        if mac:
            run("ip", "-n", self.namespace, "link", "set", "eth0", "address", mac)
        run("ip", "-n", FABRIC, "link", "set", self.veth_name, "master", "br0", "up")
        run("ip", "-n", self.namespace, "link", "set", "lo", "up")
        run("ip", "-n", self.namespace, "link", "set", "eth0", "up")
        run("ip", "-n", self.namespace, "addr", "add", f"{self.address}/24", "dev", "eth0")
        run("ip", "-n", self.namespace, "route", "add", "default", "via", f"{NET}.1")
        run("ip", "netns", "exec", self.namespace, "sysctl", "-qw", *BOOT_SYSCTLS)
        (self.root / "run-docker").mkdir(parents=True)
        _create_mount_namespace(self._mounts)
        self.exec("mkdir", "-p", "/run/docker")
        self.exec("mount", "--bind", str(self.root / "run-docker"), "/run/docker")
        self.exec("mount", "-t", "tmpfs", "tmpfs", "/run/netns")

    def mount_own_directory(self, path: str) -> None:
        """Cover an existing directory with one that only this host sees. It starts empty."""
        assert self._mounts.exists(), f"{self.name} has no mount namespace"
        own = self.root / "own" / path.lstrip("/")
        own.mkdir(parents=True, exist_ok=True)
        self.exec("mount", "--bind", str(own), path)

    def start_engine(
        self, timeout_s: float = 30, *, live_restore: bool = True, flags: Sequence[str] = ()
    ) -> None:
        """Start this host's dockerd and wait until it responds."""
        for stale in self._pid_files:
            stale.unlink(missing_ok=True)
        (self.root / "daemon.json").write_text("{}")
        run_detached(
            self.inside(
                str(DOCKERD),
                f"--config-file={self.root}/daemon.json",
                f"--data-root={self.root}/data",
                f"--exec-root={self.root}/exec",
                f"--pidfile={self.root}/docker.pid",
                f"--host=unix://{self.root}/docker.sock",
                f"--bip=10.98.{self.number}.1/24",
                f"--cgroup-parent=/{self.namespace}",
                "--log-level=warn",
                f"--live-restore={str(live_restore).lower()}",
                *flags,
            ),
            self.root / "dockerd.log",
        )
        deadline = time.monotonic() + timeout_s
        while run("docker", "-H", self.docker_host, "version", "-f", "{{.Server.Version}}",
                  check=False).strip() == "":  # fmt: skip
            if time.monotonic() > deadline:
                raise TimeoutError(f"dockerd of {self.name} is not up: {self.root}/dockerd.log")
            time.sleep(0.1)

    # Fault injection

    @property
    def _pid_files(self) -> list[Path]:
        return [self.root / "docker.pid", self.root / "exec/containerd/containerd.pid"]

    def kill_engine(self) -> None:
        """Kill this host's dockerd and containerd. The containers keep running."""
        for file in self._pid_files:
            with contextlib.suppress(ProcessLookupError):  # containerd may exit with dockerd
                os.kill(int(file.read_text()), signal.SIGKILL)

    def stop_engine(self, timeout_s: float = 120) -> None:
        """Stop this host's dockerd as systemd does, and wait for its pid file to disappear."""
        pid_file = self._pid_files[0]
        os.kill(int(pid_file.read_text()), signal.SIGTERM)
        deadline = time.monotonic() + timeout_s
        while pid_file.exists():
            if time.monotonic() > deadline:
                raise TimeoutError(f"dockerd of {self.name} did not stop")
            time.sleep(0.1)

    def _cgroup_paths(self, pattern: str) -> list[Path]:
        """Search this host's cgroups, v1 or v2. Unlike Path.glob, tolerate their removal."""
        patterns = (f"/sys/fs/cgroup/{level}{self.namespace}/{pattern}" for level in ("*/", ""))
        return [Path(path) for one in patterns for path in glob.glob(one, recursive=True)]  # noqa: PTH207

    def pids(self) -> list[int]:
        """Return the pids of this host's engine, shims, containers and SwarmPy processes."""
        found: set[int] = set()
        for file in self._pid_files:
            with contextlib.suppress(FileNotFoundError, ValueError):
                found.add(int(file.read_text()))
        shims = run("pgrep", "-f", f"containerd-shim.* -address {self.root}/exec/", check=False)
        found.update(int(pid) for pid in shims.split())
        for procs in self._cgroup_paths("**/cgroup.procs"):
            with contextlib.suppress(OSError):
                found.update(int(pid) for pid in procs.read_text().split())
        inside = run("ip", "netns", "pids", self.namespace, check=False)
        found.update(int(pid) for pid in inside.split())
        return sorted(pid for pid in found if pid > 1 and Path(f"/proc/{pid}").exists())

    def power_off(self) -> None:
        """Disconnect the host, then kill all of its processes."""
        self.unplug()
        self._kill_processes()

    def _kill_processes(self) -> None:
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def power_on(self) -> None:
        self.plug()
        self.start_engine()

    def reset_kernel_state(self) -> None:
        """Discard the links, rules, mounts and task files of a powered-off host, as a boot does.

        The host is connected afterwards. Call `mount_own_directory` and `start_engine` again.
        """
        from swarmpy.runtime.task_files import memory_directory  # noqa: PLC0415

        mac = run("ip", "-n", self.namespace, "-brief", "link", "show", "eth0").split()[2]
        run("ip", "-n", FABRIC, "link", "delete", self.veth_name)
        run("umount", str(self._mounts))
        run("ip", "netns", "del", self.namespace)
        for name in ("run-docker", "exec"):
            shutil.rmtree(self.root / name)
        files = memory_directory("*", self.root / "swarmpy" / "runtime" / "files")
        for path in files.parent.glob(files.name):  # the hosts share /dev/shm
            shutil.rmtree(path)
        self.create_network(mac)

    def unplug(self) -> None:
        """Detach the host at the bridge. Packets are dropped while its own link stays up."""
        run("ip", "-n", FABRIC, "link", "set", self.veth_name, "nomaster")

    def plug(self) -> None:
        run("ip", "-n", FABRIC, "link", "set", self.veth_name, "master", "br0")

    def remove(self) -> None:
        """Kill all of the host's processes, and delete its namespaces and cgroups."""
        deadline = time.monotonic() + 10
        while self.pids() and time.monotonic() < deadline:
            self._kill_processes()  # one pass misses the processes that start meanwhile
            # With cgroup v1, a paused container ends only when it is thawed.
            for state in self._cgroup_paths("*/freezer.state"):
                with contextlib.suppress(OSError):
                    state.write_text("THAWED")
            time.sleep(0.05)
        run("umount", str(self._mounts), check=False)
        run("ip", "netns", "del", self.namespace, check=False)
        for directory in sorted(self._cgroup_paths("**/"), reverse=True):
            with contextlib.suppress(OSError):
                directory.rmdir()


def create(count: int) -> list[Host]:
    """Create hosts h1..hN without starting their engines."""
    down()
    mounts = ROOT / "mnt"
    mounts.mkdir(parents=True)
    run("mount", "--bind", str(mounts), str(mounts))
    run("mount", "--make-private", str(mounts))
    run("ip", "netns", "add", FABRIC)
    run("ip", "-n", FABRIC, "link", "set", "lo", "up")
    # Without a fixed MAC address, the bridge uses that of a port and changes it when that goes.
    run("ip", "-n", FABRIC, "link", "add", "br0", "address", "02:00:00:00:99:01", "type", "bridge")
    run("ip", "-n", FABRIC, "link", "set", "br0", "up")
    run("ip", "-n", FABRIC, "addr", "add", f"{NET}.1/24", "dev", "br0")
    hosts = [Host(number) for number in range(1, count + 1)]
    for host in hosts:
        host.create_network()
    return hosts


def up(count: int, images: Sequence[str] = ()) -> list[Host]:
    """Create hosts h1..hN, start their engines and load `images` (tar files)."""
    hosts = create(count)

    def start(host: Host) -> None:
        host.start_engine()
        for image in images:
            host.docker("load", "-q", "-i", image)

    _in_parallel(start, hosts)
    return hosts


def down() -> None:
    """Stop and remove every host, including leftovers from earlier runs."""
    _in_parallel(Host.remove, [Host(int(path.name[1:])) for path in ROOT.glob("h[0-9]*")])
    run("ip", "netns", "del", FABRIC, check=False)
    mounted = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
    for path in sorted((path for path in mounted if path.startswith(f"{ROOT}/")), reverse=True):
        run("umount", "-l", path, check=False)
    shutil.rmtree(ROOT, ignore_errors=True)


def _in_parallel(action: Callable[[Host], None], hosts: list[Host]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(action, hosts))
