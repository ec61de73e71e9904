"""The time from a changed file to the running version, beside `docker build` and Docker Compose."""

import contextlib
import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from bench.node import timeline
from bench.node.slow_ssh import ADDRESS, ROUND_TRIP_S, Relay, slow_ssh
from bench.node.systems import DOCKER, IMAGE, SWARMPY, swarmpy_node, until
from bench.report import row, title

COMPOSE = os.environ.get("SWARMPY_TEST_DOCKER_COMPOSE", "docker-compose")
DOCKERFILE = """
FROM {base}
COPY index.html /www/
CMD ["sh", "-c", "trap exit TERM; httpd -f -h /www & wait"]
"""
HOST = "10.95.0.2"
"""The address of scripts/sandbox."""
SERVICES = 5
SIZES_MB = (100, 1000)
MONITOR = "500ms"
"""`docker-compose up --wait` looks at a container once, this long after its start."""
PAUSE_S = 1.0
"""Separates two runs, so that one does not pay for the clean-up after the other."""


def _run(environment: Mapping[str, str], *argv: str | Path) -> None:
    result = subprocess.run(argv, env=environment, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"{argv} failed:\n{result.stdout}{result.stderr}")


def _write_context(directory: Path, base: str = IMAGE) -> Path:
    directory.mkdir(parents=True)
    (directory / "Dockerfile").write_text(DOCKERFILE.format(base=base))
    (directory / "index.html").write_text(directory.name)
    return directory


@dataclass(frozen=True)
class Edit:
    """What one edit took."""

    answered_s: float
    returned_s: float
    round_trips: int


class Project:
    """A Compose file with one service, which serves a file from its image on `port`."""

    def __init__(
        self, root: Path, name: str, port: int, environment: Mapping[str, str], base: str = IMAGE
    ) -> None:
        self._name, self._port, self._environment = name, port, environment
        self._context = _write_context(root / name / "web", base)
        self._file = root / name / "compose.yaml"

    def _write(self, **keys: object) -> None:
        web = {**keys, "ports": [f"{self._port}:80"]}
        self._file.write_text(json.dumps({"services": {"web": web}}))

    def _deployment(self) -> list[str | Path]:
        self._write(build="web", deploy={"update_config": {"monitor": MONITOR}})
        return ["stack", "deploy", "-c", self._file, self._name]

    def swarmpy(self) -> None:
        _run(self._environment, SWARMPY, *self._deployment())

    def show_timeline(self, log: Path) -> None:
        """Deploy one edit and print its steps. `log` is the daemon's."""
        steps: list[timeline.Step] = []
        edit = self.edit(
            lambda _: steps.extend(timeline.cli_steps(self._deployment(), self._environment)),
            Relay(),
        )
        began_s = steps[0][0]
        steps += (*timeline.node_steps(log), *timeline.engine_steps(began_s, self._environment))
        timeline.show([*steps, (began_s + edit.answered_s, "the new version answers")], began_s)

    def compose(self) -> None:
        self._write(image=self._name)
        _run(self._environment, "docker", "build", "--tag", self._name, self._context)
        _run(self._environment, COMPOSE, "--file", self._file, "up", "--detach", "--wait")

    def edit(self, deploy: Callable[[Project], None], relay: Relay) -> Edit:
        time.sleep(PAUSE_S)
        version = uuid.uuid4().hex
        (self._context / "index.html").write_text(version)
        relay.round_trips = 0
        began_s = time.monotonic()

        def run() -> float:
            deploy(self)
            return time.monotonic() - began_s

        with ThreadPoolExecutor(1) as pool:
            returned = pool.submit(run)
            until(lambda: self._page() == version or bool(returned.done() and returned.exception()))
            answered_s = time.monotonic() - began_s
            return Edit(answered_s, returned.result(), relay.round_trips)

    def _page(self) -> str:
        connection = http.client.HTTPConnection(HOST, self._port, timeout=0.1)
        with (
            contextlib.closing(connection),
            contextlib.suppress(OSError, http.client.HTTPException),
        ):
            connection.request("GET", "/")
            return connection.getresponse().read().decode()
        return ""


def _compare_edits(ours: Project, theirs: Project, rounds: int, relay: Relay) -> float:
    """Return our time until the new version answers. The first round is not counted."""
    pairs = [
        (ours.edit(Project.swarmpy, relay), theirs.edit(Project.compose, relay))
        for _ in range(1 + rounds)
    ][1:]
    is_remote = relay.round_trips > 0
    time_target = "<= 0.8" if is_remote else "<= 1.2"

    def show(what: str, figure: Callable[[Edit], float], target: str = "") -> None:
        own, peer = (median(map(figure, column)) for column in zip(*pairs, strict=True))
        row(what, f"{own:,.0f}, {peer:,.0f}, {own / peer:.2f}", target)

    show("ms until the new version answers", lambda edit: edit.answered_s * 1000, time_target)
    show("ms until the command returns", lambda edit: edit.returned_s * 1000, time_target)
    if is_remote:
        show("round trips", lambda edit: edit.round_trips)
    return median(own.answered_s for own, _ in pairs)


def _compare_unchanged(directory: Path, environment: Mapping[str, str], rounds: int) -> None:
    contexts = [_write_context(directory / f"s{number}") for number in range(SERVICES)]
    file = directory / "compose.yaml"
    file.write_text(json.dumps({"services": {one.name: {"build": one.name} for one in contexts}}))

    def build(workers: int) -> None:
        def build_one(context: Path) -> None:
            _run(environment, "docker", "build", "--tag", f"alone-{context.name}", context)

        with ThreadPoolExecutor(workers) as pool:
            list(pool.map(build_one, contexts))

    def wall_s(command: Callable[[], None]) -> float:
        time.sleep(PAUSE_S)
        began_s = time.monotonic()
        command()
        return time.monotonic() - began_s

    commands: Sequence[Callable[[], None]] = (
        lambda: _run(environment, SWARMPY, "stack", "deploy", "-c", file, "unchanged"),
        lambda: build(1),
        lambda: build(SERVICES),
    )
    times = [list(map(wall_s, commands)) for _ in range(1 + rounds)][1:]
    own_s, serial_s, parallel_s = map(median, zip(*times, strict=True))
    row("swarmpy stack deploy", f"{own_s * 1000:,.0f} ms")
    for how, peer_s in (("one after the other", serial_s), ("in parallel", parallel_s)):
        row(f"docker build, {how}", f"{peer_s * 1000:,.0f} ms, {own_s / peer_s:.2f}", "<= 1.2")


def _client_environment(root: Path) -> dict[str, str]:
    """Return an environment with the docker CLI, buildx and an empty cache directory."""
    (root / "bin").mkdir()
    (root / "bin/docker").symlink_to(shutil.which(DOCKER) or DOCKER)
    environment = os.environ | {
        "PATH": f"{root}/bin:{Path(SWARMPY).parent}:{os.environ['PATH']}",
        "XDG_CACHE_HOME": f"{root}/cache",
    }
    if buildx := os.environ.get("SWARMPY_TEST_BUILDX"):
        (root / "docker/cli-plugins").mkdir(parents=True)
        (root / "docker/cli-plugins/docker-buildx").symlink_to(buildx)
        environment["DOCKER_CONFIG"] = f"{root}/docker"
    return environment


@contextlib.contextmanager
def _second_engine() -> Iterator[str]:
    """Yield the DOCKER_HOST of an engine that the node does not use."""
    sandbox = Path(__file__).parents[2] / "scripts/sandbox"
    argv = [str(sandbox), "--engine", "sh", "-c", 'echo "$DOCKER_HOST"; cat']
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as engine:
        assert engine.stdout is not None, "it is a pipe"
        yield engine.stdout.readline().strip()


def edit(*, quick: bool) -> None:
    rounds = 3 if quick else 11
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, swarmpy_node() as node:
        root, socket = Path(directory), node.environment["SWARMPY_HOST"]
        local = _client_environment(root) | {"SWARMPY_HOST": socket}

        title("One changed file: swarmpy stack deploy, docker build and docker-compose up, ratio")
        ours, theirs = Project(root, "local", 8001, local), Project(root, "peer", 8002, local)
        _compare_edits(ours, theirs, rounds, Relay())

        title("The timeline of one such deployment, and the time since the step before")
        ours.show_timeline(Path(socket.removeprefix("unix://")).with_name("daemon.log"))

        title(f"The same over one shared SSH connection, {ROUND_TRIP_S * 1000:.0f} ms away")
        server = {name: local[name] for name in ("PATH", "DOCKER_HOST")}
        with _second_engine() as engine, slow_ssh(root, root / "bin", server) as relay:
            remote = {"SWARMPY_HOST": ADDRESS + socket.removeprefix("unix://")}
            ours = Project(root, "remote", 8003, local | remote | {"DOCKER_HOST": engine})
            theirs = Project(root, "remote-peer", 8004, local | {"DOCKER_HOST": ADDRESS})
            _compare_edits(ours, theirs, rounds, relay)

        title(f"An unchanged stack of {SERVICES} built services, and its ratio to the builds alone")
        _compare_unchanged(root / "unchanged", local, rounds)


def _build_base(directory: Path, size_mb: int, *environments: Mapping[str, str]) -> str:
    """Give each engine an image with a layer of random data, and return its name."""
    name, context = f"base-{size_mb}", directory / f"base-{size_mb}"
    context.mkdir()
    with (context / "data").open("wb") as file:
        file.writelines(os.urandom(10**6) for _ in range(size_mb))
    (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY data /\n")
    with ThreadPoolExecutor() as pool:
        list(
            pool.map(lambda one: _run(one, "docker", "build", "--tag", name, context), environments)
        )
    shutil.rmtree(context)
    return name


def sizes(*, quick: bool) -> None:
    rounds, remote_s = 3 if quick else 11, []
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as directory,
        swarmpy_node() as node,
        _second_engine() as engine,
    ):
        root, socket = Path(directory), node.environment["SWARMPY_HOST"]
        local = _client_environment(root) | {"SWARMPY_HOST": socket}
        remote = local | {
            "SWARMPY_HOST": ADDRESS + socket.removeprefix("unix://"),
            "DOCKER_HOST": engine,
        }
        server = {name: local[name] for name in ("PATH", "DOCKER_HOST")}
        with slow_ssh(root, root / "bin", server) as relay:
            for size_mb, port in zip(SIZES_MB, (8010, 8020), strict=True):
                base = _build_base(root, size_mb, local, remote)
                os.sync()
                title(f"One changed file in an image of {size_mb} MB: SwarmPy, Compose, ratio")
                ours = Project(root, f"local{size_mb}", port, local, base)
                theirs = Project(root, f"peer{size_mb}", port + 1, local, base)
                _compare_edits(ours, theirs, rounds, Relay())
                title("The timeline of one such deployment, and the time since the step before")
                ours.show_timeline(Path(socket.removeprefix("unix://")).with_name("daemon.log"))

                title("The same over SSH")
                ours = Project(root, f"remote{size_mb}", port + 2, remote, base)
                environment = local | {"DOCKER_HOST": ADDRESS}
                theirs = Project(root, f"remote-peer{size_mb}", port + 3, environment, base)
                remote_s.append(_compare_edits(ours, theirs, rounds, relay))
    row("over SSH: the larger image / the smaller", f"{remote_s[1] / remote_s[0]:.2f}", "<= 1.5")
