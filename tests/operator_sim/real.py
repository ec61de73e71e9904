"""The driver's swarm on test hosts: real daemons and engines, with app.sh in the containers.

The client is on the hosts' bridge. It sees the tasks only through the engines, never through the
swarm. This needs root and belongs in scripts/sandbox.
"""

import asyncio
import contextlib
import json
import math
import os
import random
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import BinaryIO

from swarmpy.core.storage.binds.sources import PROJECTS_DIRECTORY
from swarmpy.runtime.docker.config import SERVICE_ID_LABEL, SERVICE_LABEL, SLOT_LABEL
from swarmpy.system.linux import libc
from tests.e2e import command_line, hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host
from tests.e2e.paths import REPO_ROOT
from tests.operator_sim import sdk_deploy
from tests.operator_sim.compose import HANG
from tests.operator_sim.driver import Driver
from tests.operator_sim.observations import Command, Line, Records, Run, Task
from tests.operator_sim.scenario import (
    DISK_PATH,
    HOST_PATHS,
    OUTSIDER_ADDRESS,
    PREFIX,
    READY_PATH,
    Scenario,
)
from tests.operator_sim.simulated import names_of

CLIENT = hosts.ROOT / "client"
"""The client's files. On the nodes, this directory is empty."""
ADMIN = "admin"
POLL_S = 0.25
WAIT_S = 120
CHAOS_FAULTS = ("power-cut", "stop", "restart", "unplug", "engine", "firewall")
FIREWALL = """
table bridge {node} {{
  chain forward {{
    type filter hook forward priority 0
    ip saddr {address} udp dport {{ 7948, 7949 }} drop
    ip daddr {address} udp dport {{ 7948, 7949 }} drop
  }}
}}
"""
"""Closes the ports of VXLAN and WireGuard, which carry the traffic to other nodes' tasks."""


def run_on_hosts(scenario: Scenario) -> Run:
    """Create the hosts and the swarm, run the scenario in real time, and remove the hosts."""
    run = Run(scenario)

    async def main(swarm: RealSwarm) -> None:
        async with swarm.observing():
            await Driver(swarm, run, CLIENT / "projects").run()

    try:
        cluster = _start_cluster(scenario)
        with on_bridge():
            asyncio.run(main(RealSwarm(scenario, cluster)))
    finally:
        hosts.down()
    return run


def _start_cluster(scenario: Scenario) -> Cluster:
    cluster = Cluster(hosts.up(len(scenario.nodes)))
    first = cluster.hosts[0]
    CLIENT.mkdir()
    hosts.run("ip", "-n", hosts.FABRIC, "addr", "add", f"{OUTSIDER_ADDRESS}/32", "dev", "br0")
    build = (str(REPO_ROOT / "scripts/demo-image"), str(hosts.IMAGES))
    hosts.run("env", f"DOCKER_HOST={first.docker_host}", *build)
    for host in cluster.hosts:
        host.docker("load", "-q", "-i", str(hosts.IMAGES))
        host.docker("tag", "swarmpy/hello:1", "busybox")
        for tag in scenario.image_tags:
            host.docker("tag", "busybox", f"busybox:{tag}")
        for path in ("/srv", PROJECTS_DIRECTORY, str(CLIENT)):
            host.mount_own_directory(path)
        host.exec("mkdir", *HOST_PATHS, DISK_PATH, READY_PATH)
        _mount_disk(host)
    cluster.init(first)
    for host in cluster.hosts[1:]:
        cluster.join(host, "worker")
    _assign_names_and_roles(cluster, scenario)

    def create(*argv: str) -> str:
        return cluster.swarmpy(cluster.hosts[0], "kubectl", "create", *argv).stdout

    create("serviceaccount", ADMIN)
    role = ("--clusterrole=cluster-admin", f"--serviceaccount=default:{ADMIN}")
    create("clusterrolebinding", ADMIN, *role)
    _identity(ADMIN).touch(0o600)
    _identity(ADMIN).write_text(create("token", ADMIN, "--duration=24h"))
    return cluster


def _mount_disk(host: Host) -> None:
    """The disk is another directory below /srv, so its records are found while it is unmounted."""
    host.exec("mkdir", "-p", f"{DISK_PATH}.disk")
    host.exec("mount", "--bind", f"{DISK_PATH}.disk", DISK_PATH)


def _assign_names_and_roles(cluster: Cluster, scenario: Scenario) -> None:
    """Sort the hosts by their random node ids, and make them the scenario's nodes in that order.

    The scheduler breaks ties by node id, and a simulated node's id is its name. So tasks are placed
    as in the simulation, which the failures of some examples depend on.
    """
    first = cluster.members[0]
    until(lambda: cluster.all_ready(first), WAIT_S, "all nodes are ready")
    ids = {node["status"]["address"]: node["id"] for node in cluster.json(first, "node", "ls")}
    cluster.hosts.sort(key=lambda host: ids[host.address])
    for name, host in zip(scenario.nodes, cluster.hosts, strict=True):
        (cluster.state_dir(host) / "config.yaml").write_text(f"hostname: {name}\n")
        cluster.swarmpy(host, "restart", "--state-dir", str(cluster.state_dir(host)))
    managers = cluster.hosts[: scenario.managers]

    def are_managers(expected: set[Host]) -> bool:
        listed = cluster.swarmpy(managers[0], "node", "ls", "--format", "json", check=False)
        nodes = json.loads(listed.stdout) if listed.returncode == 0 else []
        found = {node["id"] for node in nodes if node.get("role") == "manager"}
        return found == {ids[host.address] for host in expected}

    if promoted := [ids[host.address] for host in managers if host != first]:
        cluster.swarmpy(first, "node", "promote", *promoted)
        until(lambda: are_managers({first, *managers}), WAIT_S, "the nodes are promoted")
    if first not in managers:
        cluster.swarmpy(first, "node", "demote", ids[first.address])
        until(lambda: are_managers(set(managers)), WAIT_S, "the first node is demoted")
    until(lambda: cluster.all_ready(managers[0]), WAIT_S, "all nodes are ready again")


def _identity(user: str) -> Path:
    return CLIENT / f"{user}.pem"


@contextlib.contextmanager
def on_bridge() -> Iterator[None]:
    """Move this thread, and the threads and processes that it starts, to the hosts' network."""
    with (
        Path("/proc/thread-self/ns/net").open("rb") as previous,
        Path(hosts.FABRIC_FILE).open("rb") as fabric,
    ):
        libc("setns", fabric.fileno(), 0)
        try:
            yield
        finally:
            libc("setns", previous.fileno(), 0)


class RealSwarm:
    """Implements `driver.Swarm`."""

    repository = str(hosts.ROOT / "backups")

    def __init__(self, scenario: Scenario, cluster: Cluster) -> None:
        self._clock = _Clock()
        self.epoch_s = self._clock.epoch_s
        self.tasks: list[Task] = []
        self._cluster = cluster
        self._hosts = dict(zip(scenario.nodes, cluster.hosts, strict=True))
        self._managers = cluster.hosts[: scenario.managers]
        self._rng = random.Random(scenario.seed)
        self._unplugged: set[str] = set()
        self._engines = {
            node: _Engine(host, node, self._clock, self._add_task)
            for node, host in self._hosts.items()
        }

    def now(self) -> float:
        return self._clock.now()

    # --- clients

    async def swarmpy(self, argv: list[str], user: str = "") -> Command:
        if argv[-2:] == ["--format", "json"]:
            return await self._fork(argv, user)
        return await self._execute([command_line.SWARMPY], argv, user)

    async def sdk_deploy(self, argv: list[str]) -> Command:
        return await self._execute([sys.executable, "-P", sdk_deploy.__file__], argv, "")

    async def accept(self, user: str, invitation: str) -> None:
        _identity(user).unlink(missing_ok=True)
        argv = ["user", "accept", "--identity", str(_identity(user)), invitation]
        accepted = await self._fork(argv, "")
        assert accepted.exit_code == 0, accepted.stderr

    def _environment(self, user: str) -> dict[str, str]:
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(CLIENT),
            "DOCKER_HOST": f"unix://{CLIENT}/no-engine.sock",
            "SWARMPY_HOST": ",".join(f"{host.address}:2378" for host in self._managers),
            "SWARMPY_IDENTITY": str(_identity(user or ADMIN)),
            "NO_COLOR": "1",
        }

    async def _execute(self, program: list[str], argv: list[str], user: str) -> Command:
        """Start a program, and record when it prints each line."""
        command = Command(argv, self.now())

        async def read(stream: asyncio.StreamReader, *, is_stderr: bool) -> None:
            async for line in stream:
                command.lines.append(Line(self.now(), line.decode().rstrip("\n"), is_stderr))

        process = await asyncio.create_subprocess_exec(
            *program,
            *argv,
            env=self._environment(user) | {"PYTHONUNBUFFERED": "1"},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            await asyncio.gather(
                read(process.stdout, is_stderr=False), read(process.stderr, is_stderr=True)
            )
            command.exit_code = await process.wait()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        command.ended_s = self.now()
        return command

    async def _fork(self, argv: list[str], user: str) -> Command:
        """Run a command without the time for imports. All its lines get the time of its end."""
        started_s = self.now()
        result = await asyncio.to_thread(
            command_line.swarmpy,
            argv,
            os.environ | self._environment(user),
            timeout_s=WAIT_S,
            namespaces=[hosts.FABRIC_FILE],
        )
        ended_s = self.now()
        lines = [Line(ended_s, text) for text in result.stdout.splitlines()]
        lines += [Line(ended_s, text, is_stderr=True) for text in result.stderr.splitlines()]
        return Command(argv, started_s, ended_s, result.returncode, lines)

    # --- tasks

    @contextlib.asynccontextmanager
    async def observing(self) -> AsyncIterator[None]:
        """Keep `tasks` up to date."""
        with contextlib.ExitStack() as engines:
            for engine in self._engines.values():
                engines.callback(engine.close)
            async with asyncio.TaskGroup() as group:
                loops = [group.create_task(one.watch()) for one in self._engines.values()]
                loops += [group.create_task(one.read_logs()) for one in self._engines.values()]
                yield
                for loop in loops:
                    loop.cancel()

    def _add_task(self, task: Task) -> None:
        self.tasks.append(task)
        self.tasks.sort(key=lambda one: one.started_s)

    async def kill(self, task: Task) -> None:
        await self._engines[task.node].kill(task)

    async def hang(self, task: Task) -> None:
        await self._engines[task.node].hang(task)

    # --- requests

    async def routing_change(self) -> str:
        return await asyncio.Future()  # not observable

    async def request(self, node: str, entry: str, *, is_outsider: bool) -> tuple[str, str]:
        address = self._hosts[node].address
        port, host = (int(entry), address) if entry.isdecimal() else (80, entry)
        path = "/" if entry.isdecimal() or is_outsider else f"{PREFIX}/"
        source = (OUTSIDER_ADDRESS, 0) if is_outsider else None
        try:
            reader, writer = await asyncio.open_connection(address, port, local_addr=source)
            with contextlib.closing(writer):
                writer.write(f"GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
                response = (await reader.read()).decode()
        except TimeoutError:
            raise
        except OSError:
            return "", "refused"
        head, _, body = response.partition("\r\n\r\n")
        if head and (status := head.split()[1]) != "200":
            return "", status
        return (body.strip(), "") if body else ("", "refused")

    # --- faults

    async def break_node(self, fault: str, node: str) -> None:
        host = self._hosts[node]
        if fault in {"power-cut", "lose"}:
            await asyncio.to_thread(host.power_off)
            self._engines[node].end_all()
        elif fault in {"stop", "restart"}:
            await self._on_node(host, fault)
        elif fault == "engine":
            host.kill_engine()
        elif fault == "firewall":
            await asyncio.to_thread(
                hosts.run, "nft", FIREWALL.format(node=node, address=host.address)
            )
        elif fault == "flush":
            await asyncio.to_thread(host.exec, "nft", "flush", "ruleset")
        elif fault == "unmount":
            await asyncio.to_thread(host.exec, "umount", DISK_PATH)
        else:
            self._unplugged.add(node)
            await asyncio.to_thread(host.unplug)

    async def repair_node(self, fault: str, node: str) -> None:
        host = self._hosts[node]
        if fault == "unplug":
            self._unplugged.remove(node)
        if fault in {"power-cut", "unplug"} and node not in self._unplugged:
            await asyncio.to_thread(host.plug)
        if fault == "flush":
            await asyncio.to_thread(host.stop_engine)
        if fault in {"power-cut", "engine", "flush"}:
            await asyncio.to_thread(host.start_engine, WAIT_S)
        if fault == "power-cut":
            await asyncio.to_thread(self._cluster.start_node, host)
        elif fault == "stop":
            await self._on_node(host, "start")
        elif fault == "unmount":
            await asyncio.to_thread(_mount_disk, host)
        elif fault == "firewall":
            await asyncio.to_thread(hosts.run, "nft", "delete", "table", "bridge", node)

    async def _on_node(self, host: Host, verb: str) -> None:
        """The exit code is ignored, because a node without a quorum does not become ready."""
        argv = (verb, "--state-dir", str(self._cluster.state_dir(host)))
        await asyncio.to_thread(self._cluster.swarmpy, host, *argv, check=False)

    async def chaos(self, seconds: float) -> None:
        """Inject one fault after another. As in the simulation, a single node gets none."""
        if len(self._hosts) == 1:
            return
        for _ in range(3):
            fault, node = self._rng.choice(CHAOS_FAULTS), self._rng.choice(list(self._hosts))
            await self.break_node(fault, node)
            await asyncio.sleep(seconds / 3)
            await self.repair_node(fault, node)

    # --- disks

    async def leave_volume(self, node: str, name: str, file: str) -> None:
        host = self._hosts[node]
        project, _, volume = name.partition("_")
        labels = (
            f"--label=com.docker.compose.project={project}",
            f"--label=com.docker.compose.volume={volume}",
        )
        await asyncio.to_thread(host.docker, "volume", "create", *labels, name)
        (host.root / "data/volumes" / name / "_data" / file).write_text("\n")

    async def provide(self) -> None:
        for host in self._hosts.values():
            await asyncio.to_thread(host.exec, "touch", f"{READY_PATH}/flag")

    async def stored(self, nodes: list[str]) -> Records:
        """Search inside the hosts, because the pools are only mounted there."""
        longest: Records = {}
        for host in map(self._hosts.get, nodes):
            of_engine = (f"{host.root}/data/{name}" for name in ("volumes", "swarmpy-pools"))
            find = ("find", "/srv", PROJECTS_DIRECTORY, *of_engine, "-name", "*.rec")
            found = await asyncio.to_thread(host.exec, *find, "-printf", r"%f %s\n", check=False)
            for name, size in map(str.split, found.splitlines()):
                longest[name] = max(int(size), longest.get(name, 0))
        return longest


class _Clock:
    """Converts the times of app.sh and of the engines to the clock of the run."""

    def __init__(self) -> None:
        self.epoch_s = time.time()
        self._uptime_s = time.clock_gettime(time.CLOCK_BOOTTIME)

    def now(self) -> float:
        return self.of_uptime(time.clock_gettime(time.CLOCK_BOOTTIME))

    def of_uptime(self, uptime_s: float) -> float:
        return uptime_s - self._uptime_s

    def of_unix_time(self, unix_s: float) -> float:
        return unix_s - self.epoch_s


class _Engine:
    """Follows the task containers of one host, also across restarts of its engine."""

    EVENTS = json.dumps(
        {"event": ["create", "start", "die"], "label": [SERVICE_ID_LABEL]}, separators=(",", ":")
    )

    def __init__(self, host: Host, node: str, clock: _Clock, add: Callable[[Task], None]) -> None:
        self._host = host
        self._node = node
        self._clock = clock
        self._add = add
        self._containers: dict[str, _Container] = {}

    async def watch(self) -> None:
        """Apply the engine's events until cancelled."""
        while True:
            with contextlib.suppress(ConnectionError, FileNotFoundError):
                # An engine replays the events since its own start.
                async with self._get(f"/events?since=1&filters={self.EVENTS}") as events:
                    await self._find_missed_exits()
                    async for line in events:
                        await self._apply(json.loads(line))
            await asyncio.sleep(POLL_S)

    async def read_logs(self) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            for container in self._containers.values():
                container.read_log()

    async def kill(self, task: Task) -> None:
        for container_id, container in list(self._containers.items()):
            if container.running is task:
                await asyncio.to_thread(self._host.docker, "kill", container_id, check=False)

    async def hang(self, task: Task) -> None:
        for container_id, container in list(self._containers.items()):
            if container.running is task:
                await asyncio.to_thread(self._host.docker, "exec", container_id, "sh", "-c", HANG)

    def end_all(self) -> None:
        """Record that the host has lost power."""
        for container in self._containers.values():
            container.end(self._clock.now(), None)

    def close(self) -> None:
        for container in self._containers.values():
            container.close()

    async def _apply(self, event: dict) -> None:
        container_id, at_s = event["Actor"]["ID"], self._clock.of_unix_time(event["timeNano"] / 1e9)
        if container_id not in self._containers:
            if not (inspected := await self._inspect(container_id)):
                return
            log = self._host.root / f"data/containers/{container_id}/{container_id}-json.log"
            self._containers[container_id] = _Container(
                inspected, log, self._node, self._clock, self._add
            )
        if event["Action"] == "start":
            self._containers[container_id].start(at_s)
        elif event["Action"] == "die":
            self._containers[container_id].end(at_s, int(event["Actor"]["Attributes"]["exitCode"]))

    async def _find_missed_exits(self) -> None:
        for container_id, container in self._containers.items():
            if not container.running:
                continue
            state = (await self._inspect(container_id)).get("State")
            if state is None:
                container.end(self._clock.now(), None)
            elif not state["Running"]:
                finished_s = datetime.fromisoformat(state["FinishedAt"]).timestamp()
                container.end(self._clock.of_unix_time(finished_s), state["ExitCode"])

    async def _inspect(self, container_id: str) -> dict:
        """Return {} if the container has been removed."""
        async with self._get(f"/containers/{container_id}/json") as body:
            inspected = json.loads(await body.read())
        return inspected if "Id" in inspected else {}

    @contextlib.asynccontextmanager
    async def _get(self, target: str) -> AsyncIterator[asyncio.StreamReader]:
        """Yield the body of a response. With HTTP/1.0, it is not chunked."""
        reader, writer = await asyncio.open_unix_connection(self._host.root / "docker.sock")
        with contextlib.closing(writer):
            writer.write(f"GET {target} HTTP/1.0\r\n\r\n".encode())
            try:
                await reader.readuntil(b"\r\n\r\n")
            except asyncio.IncompleteReadError:
                raise ConnectionResetError from None
            yield reader


class _Container:
    """Makes a `Task` of each run of a container. A run of app.sh counts from its first write."""

    def __init__(
        self, inspected: dict, log: Path, node: str, clock: _Clock, add: Callable[[Task], None]
    ) -> None:
        self._inspected = inspected
        self._log_path = log
        self._node = node
        self._clock = clock
        self._add = add
        self._runs_app = "/app.sh" in inspected["Args"]
        self._log: BinaryIO | None = None
        self._last: Task | None = None

    @property
    def running(self) -> Task | None:
        return self._last if self._last and self._last.ended_s == math.inf else None

    def start(self, at_s: float) -> None:
        if not self._runs_app:
            self._last = self._new_task(f"{self._inspected['Id'][:8]}-{at_s:.0f}", at_s)
            self._add(self._last)
        elif self._log is None:
            # An open file can still be read after the container has been removed.
            self._log = self._log_path.open("rb")

    def end(self, at_s: float, exit_code: int | None) -> None:
        self.read_log(until_s=at_s)
        if task := self.running:
            task.ended_s, task.exit_code = at_s, exit_code

    def read_log(self, until_s: float = math.inf) -> None:
        """Apply the new lines. Those of the next run wait until this one's exit is known."""
        while self._log and (line := self._log.readline()):
            if not line.endswith(b"\n") or not self._apply(json.loads(line), until_s):
                self._log.seek(-len(line), os.SEEK_CUR)
                return

    def close(self) -> None:
        self.read_log()
        if self._log:
            self._log.close()

    def _apply(self, entry: dict, until_s: float) -> bool:
        if entry["stream"] != "stdout":
            return True
        uptime, verb, *arguments = entry["log"].split()
        at_s, task = self._clock.of_uptime(float(uptime)), self._last
        if verb == "start":
            if self.running or at_s > until_s:
                return False
            self._last = self._new_task(arguments[0], at_s, int(arguments[1]))
        elif verb == "found":
            target, _, name = arguments[0].rpartition("/")
            task.found[target][name] = int(arguments[1])
        else:
            task.writes_s.append(at_s)
            if len(task.writes_s) == 1:
                self._add(task)
        return True

    def _new_task(self, task_id: str, at_s: float, version: int = 0) -> Task:
        config = self._inspected["Config"]
        stack, service = names_of(config["Labels"][SERVICE_LABEL])
        slot = int(config["Labels"][SLOT_LABEL])
        targets = sorted(mount["Destination"] for mount in self._inspected["Mounts"])
        found = {target: {} for target in targets if target.startswith("/mnt/")}
        return Task(task_id, stack, service, version, slot, self._node, at_s, found=found)
