"""What a stage runs, and the command lines that run it on this machine."""

import functools
import os
import shutil
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from pathlib import Path

ROOT = Path(__file__).parents[2]
PYTHON = ".venv/bin/python"
SANDBOX = ("scripts/sandbox",)
USER_SANDBOX = (*SANDBOX, "--no-mkdir")
WITHOUT_ROOT = ("unshare", "--user", "--map-user=1000", "--map-group=1000")
"""Runs a command without capabilities, as a user who owns the caller's files."""
WORKERS_MAX = 8

TOOLS = {
    "AIRFLOW": "airflow",
    "ANSIBLE": "ansible",
    "BUILDX": "buildx/bin/docker-buildx",
    "DOCKER_CLI": "docker/bin/docker",
    "DOCKER_COMPOSE": "docker/bin/docker-compose",
    "GITEA": "gitea/bin/gitea",
    "HELM": "kubernetes/bin/helm",
    "JOURNEY_PACKAGES": "journeys",
    "KUBECTL": "kubernetes/bin/kubectl",
    "KUBE_APISERVER": "kube-apiserver/bin/kube-apiserver",
    "OAUTH2_PROXY": "oauth2-proxy/bin/oauth2-proxy",
    "PATRONI": "patroni",
    "PROMETHEUS": "prometheus/bin/prometheus",
    "RCLONE": "restic/bin/rclone",
    "REDIS": "redis/bin/redis-server",
    "RESTIC": "restic/bin/restic",
    "SEAWEEDFS": "s3/bin/weed",
    "TILT": "tilt/bin/tilt",
    "TRAEFIK": "traefik/bin/traefik",
}
"""The path in .tools that each variable SWARMPY_TEST_<key> names."""


class Access(Enum):
    """What the tests get if root starts them. Other users' tests run directly on the machine."""

    USER = auto()
    """No privileges and no .tools, and the workers share their ports, as for any other user."""
    ROOT = auto()
    """Each worker has a sandbox with its own Docker Engine."""
    GUEST = auto()
    """A QEMU guest with Debian's kernel."""


@dataclass(frozen=True)
class Pytest:
    """One run of pytest, with a worker for each core."""

    paths: tuple[str, ...]
    """Test files or single tests, in the order in which they start."""
    markers: str = ""
    access: Access = Access.ROOT
    options: tuple[str, ...] = ()
    keeps_files_together: bool = True
    """Whether one worker runs all tests of a file, so that they share its fixtures."""

    @functools.cached_property
    def paths_by_file(self) -> dict[str, list[str]]:
        paths: dict[str, list[str]] = {}
        for path in self.paths:
            paths.setdefault(path.partition("::")[0], []).append(path)
        return paths

    def workers(self) -> int:
        return min(cores(), len(self.paths_by_file)) if self.keeps_files_together else cores()

    def command(self) -> tuple[str, ...]:
        pytest = (PYTHON, "-m", "pytest", "-q", "-m", self.markers, *self.options)
        if self.access is Access.GUEST:
            guest = ("scripts/qemu-guest", "env", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1")
            options = ("-pasyncio", "-ptimeout", "-pno:cacheprovider", "--color=no")
            return (*guest, "SWARMPY_NO_SKIPS=1", *pytest, *options, *self.paths)
        if self.keeps_files_together:
            pytest += ("--dist=loadfile", "--no-loadscope-reorder")
        else:
            pytest += ("--dist=load", "--maxschedchunk=1")
        if self.access is Access.USER:
            return (*_as_user(), *pytest, f"--numprocesses={self.workers()}", *self.paths)
        worker = " ".join((*sandbox(), PYTHON))
        return (*pytest, f"--tx={self.workers()}*popen//python={worker}", *self.paths)


@dataclass(frozen=True)
class Stage:
    """Commands that run in order until one fails, and then possibly pytest."""

    name: str
    description: str
    commands: tuple[tuple[str, ...], ...] = ()
    pytest: Pytest | None = None
    environment: Mapping[str, str] = field(default_factory=dict)
    needs: tuple[str, ...] = ()
    """The programs without which the stage does not run, and possibly "root"."""
    reads: tuple[str, ...] = ("*",)
    """Patterns for its inputs, besides its test files and those of every stage; see inputs.py."""
    seeded: bool = False
    """Whether the stage depends on the run's first seed."""
    part_of: str = ""
    """If this runs only some files of a stage of the table, the name of that stage."""
    in_background: bool = field(default=False, compare=False, repr=False)
    """It has no real timeouts, so it gets the processor time that the next stages leave.

    This can differ between tiers, and does not affect the result.
    """

    @property
    def suite(self) -> str:
        """The name under which its passes and the durations of its files are kept."""
        return self.part_of or self.name

    @property
    def files(self) -> tuple[str, ...]:
        return tuple(self.pytest.paths_by_file) if self.pytest else ()

    @property
    def pieces(self) -> tuple[str, ...]:
        """What can pass by itself: each test file, or else the stage as a whole."""
        return self.files or (self.name,)

    def only(self, files: Iterable[str]) -> Stage:
        """Return the stage that runs these of its files, in this order."""
        paths = tuple(path for file in files for path in self.pytest.paths_by_file[file])
        part_of = self.part_of if len(paths) == len(self.pytest.paths) else self.suite
        return replace(self, pytest=replace(self.pytest, paths=paths), part_of=part_of)

    def missing(self) -> list[str]:
        return [
            need
            for need in self.needs
            if not (_can_sandbox() if need == "root" else shutil.which(need))
        ]


def cores() -> int:
    """Return the number of workers. More than one for each core makes real timeouts expire."""
    usable = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return min(usable or 1, WORKERS_MAX)


def installed_tools() -> dict[str, str]:
    """Return the variables through which the tests find the programs in .tools."""
    paths = {f"SWARMPY_TEST_{name}": ROOT / ".tools" / path for name, path in TOOLS.items()}
    return {name: str(path) for name, path in paths.items() if path.exists()}


def sandbox() -> tuple[str, ...]:
    """Return the prefix that isolates a command from this machine, with an engine if possible."""
    if not _can_sandbox():
        return _as_user()
    return (*SANDBOX, "--engine") if shutil.which("dockerd") else SANDBOX


def _as_user() -> tuple[str, ...]:
    prefix = USER_SANDBOX if _can_sandbox() else ()
    return (*prefix, *WITHOUT_ROOT) if _root_can_run(WITHOUT_ROOT) else prefix


def _can_sandbox() -> bool:
    return _root_can_run(USER_SANDBOX)


@functools.cache
def _root_can_run(prefix: tuple[str, ...]) -> bool:
    if os.geteuid() != 0 or not shutil.which(prefix[0]):
        return False
    # In a user namespace, root loses access to a checkout that belongs to another user.
    probe = subprocess.run([*prefix, "test", "-w", ROOT], capture_output=True, check=False)
    return probe.returncode == 0
