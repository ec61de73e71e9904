"""`swarmpy dev`: runs a temporary swarm on this host until Ctrl-C.

Node N is a separate process that listens only on 127.0.0.(10+N), so that all nodes can publish the
same port. The nodes share the host's Docker Engine, or run plain processes.
"""

import asyncio
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.client.client import Client
from swarmpy.daemon import wipe
from swarmpy.daemon.bootstrap import prepare_first, prepare_joining
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, TimedOut, Unhealthy
from swarmpy.manifest.load import load_stack
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NODE_STATE_READY
from swarmpy.runtime.docker.client import is_docker_available

NODES_MAX = 20
HTTP_PORT, HTTPS_PORT = 8000, 8443
"""The ingress ports. They are unprivileged, so that root is not needed."""
READY_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 15.0
REQUEST_PAUSE_S = 0.02
"""The delay between the requests that check that every replica responds."""


@dataclass(frozen=True, slots=True)
class DevSwarm:
    """The options of a development swarm."""

    managers: int = 3
    workers: int = 2
    runtime: str = "auto"
    state_dir: Path | None = None
    """If set, the directory is kept on exit. Otherwise a temporary directory is used."""
    deploy: Path | None = None
    """A Compose file to deploy once the nodes are ready."""
    once: bool = False
    """Exit after checking that the deployed services respond."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """Variables for the Compose file, in addition to the environment."""

    def checked(self) -> DevSwarm:
        if not 1 <= self.managers <= 7 or not self.managers % 2:
            raise InvalidInput(
                f"invalid number of managers {self.managers}: expected 1, 3, 5 or 7",
                remedy="use an odd number; an even one does not tolerate more failures",
            )
        if self.workers < 0 or self.managers + self.workers > NODES_MAX:
            raise InvalidInput(f"invalid number of nodes: expected at most {NODES_MAX} nodes")
        return self


def run(options: DevSwarm, report: Callable[[str], None]) -> None:
    """Run the swarm until SIGINT or SIGTERM, or with `once` until the check has passed.

    Raises:
        TimedOut: the nodes did not become ready.
        Unhealthy: a deployed service does not respond.
    """
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(_run(options.checked(), report))


async def _run(options: DevSwarm, report: Callable[[str], None]) -> None:
    for number in (signal.SIGINT, signal.SIGTERM):  # shells make background jobs ignore SIGINT
        asyncio.get_running_loop().add_signal_handler(number, _interrupt)
    started_at = time.monotonic()
    async with _swarm(options, report) as client:
        report(f"swarm     {options.managers} managers, {options.workers} workers ready after "
            f"{time.monotonic() - started_at:.1f} s")  # fmt: skip
        if options.deploy:
            await _deploy(options, client, report)
            report(f"total     {time.monotonic() - started_at:.1f} s")
        if not options.once:
            from swarmpy.daemon.dashboard.local import serve_local  # noqa: PLC0415  slow to load

            def ready(url: str) -> None:
                report(f"dashboard {url}")
                report("Press Ctrl-C to stop and remove the swarm")

            await serve_local(client, ready)


def _interrupt() -> None:
    raise KeyboardInterrupt


@contextlib.asynccontextmanager
async def _swarm(options: DevSwarm, report: Callable[[str], None]) -> AsyncIterator[Client]:
    """Start the swarm and yield a client for its first manager. All nodes stop after the block."""
    root = options.state_dir or Path(tempfile.mkdtemp(prefix="swarmpy-dev-"))
    root.mkdir(parents=True, exist_ok=True)
    runtime = options.runtime
    if runtime == "auto":
        runtime = "docker" if await asyncio.to_thread(is_docker_available) else "process"
    report(
        f"runtime   {runtime}"
        + (" (no Docker Engine is reachable)" if runtime == "process" else "")
    )
    nodes: list[_NodeProcess] = []
    try:
        first = (
            await asyncio.to_thread(
                prepare_first, _settings(root, 1, runtime), _key_options(root, 1)
            )
        ).settings
        nodes.append(_NodeProcess(first))
        report(f"state     {root}")
        report(f"socket    SWARMPY_HOST=unix://{first.socket_path}")
        await nodes[0].wait_for_socket()
        async with await Client.connect(f"unix://{first.socket_path}") as client:
            await _join_others(options, client, nodes, root, runtime)
            await _wait_until_ready(client, options)
            yield client
    finally:
        await asyncio.to_thread(_shut_down, nodes)
        if options.state_dir is None:
            shutil.rmtree(root, ignore_errors=True)


def _settings(root: Path, number: int, runtime: str) -> Settings:
    address = f"127.0.0.{10 + number}"
    state_dir = root / f"n{number}"
    return Settings(
        state_dir=state_dir,
        advertise_address=address,
        listen_address=address,
        published_address=address,
        http_port=HTTP_PORT,
        https_port=HTTPS_PORT,
        runtime=runtime,
        docker_host=os.environ.get("DOCKER_HOST"),
        socket_path=state_dir / "swarmpy.sock",
        hostname=f"dev{number}",
    )


def _key_options(root: Path, number: int) -> KeyOptions:
    """Store the node's key in the swarm's directory, but outside all state directories."""
    return KeyOptions(f"file:{root / 'keys' / f'n{number}'}")


async def _join_others(
    options: DevSwarm, client: Client, nodes: list[_NodeProcess], root: Path, runtime: str
) -> None:
    for number in range(2, options.managers + options.workers + 1):
        role = NODE_ROLE_MANAGER if number <= options.managers else NODE_ROLE_WORKER
        token = await client.create_token(role=role)
        prepared = await asyncio.to_thread(
            prepare_joining,
            _settings(root, number, runtime),
            nodes[0].settings.raft_address,
            token.secret,
            _key_options(root, number),
        )
        nodes.append(_NodeProcess(prepared.settings))


async def _wait_until_ready(client: Client, options: DevSwarm) -> None:
    deadline = time.monotonic() + READY_TIMEOUT_S
    while True:
        nodes = (await client.nodes()).nodes
        ready = sum(node.status.state == NODE_STATE_READY for node in nodes)
        managers = sum(node.HasField("manager") for node in nodes)
        if ready == options.managers + options.workers and managers == options.managers:
            return
        if time.monotonic() > deadline:
            raise TimedOut(
                f"{ready} of {options.managers + options.workers} nodes are ready after "
                f"{READY_TIMEOUT_S:.0f} s",
                remedy="check daemon.log in each node's state directory",
            )
        await asyncio.sleep(0.1)


async def _deploy(options: DevSwarm, client: Client, report: Callable[[str], None]) -> None:
    assert options.deploy is not None
    started_at = time.monotonic()
    variables = {"SWARMPY_PYTHON": sys.executable, **os.environ, **options.variables}
    name = re.sub(r"[^a-zA-Z0-9]+", "-", options.deploy.stem)
    loaded = load_stack([options.deploy], name=name, environment=variables)
    deployed = await client.deploy(loaded.spec, bind_sources=loaded.bind_sources)
    await client.wait_done(deployed, timeout_s=READY_TIMEOUT_S)
    report(f"deployed  {options.deploy} after {time.monotonic() - started_at:.1f} s")
    for service in deployed.services:
        for url in await _urls(client, service):
            replicas = max(1, service.spec.replicated.replicas)
            responding = await asyncio.to_thread(_count_responding_replicas, url, replicas)
            report(f"serving   {url} from {responding} replicas")


async def _urls(client: Client, service: Service) -> list[str]:
    current = await client.service(service.id)
    return [f"http://127.0.0.11:{port.published}/" for port in current.ports if port.published]


def _count_responding_replicas(url: str, replicas: int) -> int:
    """Return the number of distinct responses, each of which identifies a replica.

    Raises:
        Unhealthy: fewer replicas than expected responded.
    """
    pages: set[bytes] = set()
    deadline = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline:  # a running task may not listen yet
        result = subprocess.run(
            ["curl", "-sf", "--max-time", "5", url], capture_output=True, check=False
        )
        pages.add(result.stdout)
        pages.discard(b"")
        if len(pages) >= replicas:
            return len(pages)
        time.sleep(REQUEST_PAUSE_S)
    raise Unhealthy(f"{url}: {len(pages)} of {replicas} replicas responded", remedy="swarmpy why")


class _NodeProcess:
    """One node's daemon, run as a child process."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        with (settings.state_dir / "daemon.log").open("ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "swarmpy.daemon", str(settings.state_dir)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,  # so that Ctrl-C reaches only this process
            )

    async def wait_for_socket(self) -> None:
        """Wait until the node's socket exists. Raises TimedOut."""
        deadline = time.monotonic() + READY_TIMEOUT_S
        while not self.settings.socket_path.exists():
            if self._process.poll() is not None or time.monotonic() > deadline:
                log = (self.settings.state_dir / "daemon.log").read_text(errors="replace")
                raise TimedOut("a node did not start: " + log[-2000:])
            await asyncio.sleep(0.05)

    def terminate(self) -> None:
        if self._process.poll() is None:
            self._process.terminate()

    def remove(self) -> None:
        """Wait for the daemon to exit, and remove this node's tasks from the host."""
        try:
            self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        wipe.run(self.settings.state_dir, quiet=True)


def _shut_down(nodes: list[_NodeProcess]) -> None:
    for node in nodes:
        node.terminate()
    with ThreadPoolExecutor(len(nodes) or 1) as pool:  # grace periods overlap
        list(pool.map(_NodeProcess.remove, nodes))
