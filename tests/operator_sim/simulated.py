"""The driver's swarm in virtual time: real managers, agents and CLI, and a model of app.sh."""

import asyncio
import functools
import math
import tempfile
import traceback
from pathlib import Path

from swarmpy.client.transport.connection import Connection
from swarmpy.core.network.ports import NO_ANSWER
from swarmpy.core.network.routing import Listener
from swarmpy.core.routes.headers import Forwarded, cached_headers
from swarmpy.core.routes.request import Request
from swarmpy.daemon.roles.host_network import OUTBOUND_NAT_LOST
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe
from swarmpy.pb.types_pb2 import NODE_ROLE_UNSPECIFIED
from swarmpy.rpc.peer import Peer
from tests.ingress.counting import CountingIngress
from tests.operator_sim import sdk_deploy
from tests.operator_sim.commands import GIT_URL
from tests.operator_sim.compose import MISSING_PROGRAM, START_INTERVAL_S
from tests.operator_sim.driver import Driver
from tests.operator_sim.observations import Command, Records, Run, Task, record_file
from tests.operator_sim.scenario import (
    DISK_PATH,
    HOST_PATHS,
    OUTSIDER_ADDRESS,
    PREFIX,
    READY_PATH,
    STACK,
    UNHEALTHY_AFTER_S,
    Scenario,
)
from tests.operator_sim.virtual_cli import cli, compact_json, run_program, virtual_clients
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import EPOCH_S
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm import simulation
from tests.support.simulator.swarm.fault_schedule import FaultSchedule
from tests.support.simulator.swarm.machine import API_PORT, CLUSTER_ID
from tests.support.simulator.swarm.workload_specs import TAINT

CLIENT_ADDRESS = "10.99.0.1"
POLL_S = 0.25
RESTART_S = 2.0
CONNECT_S, CONNECT_ATTEMPTS = 5.0, 2
"""The ingress gives up on an unreachable task after about 10 s."""
DEPENDENCY_TIMEOUT_S = 7
UNBATCHED = ManagerSettings(diff_delay_s=0, diff_delay_per_session_s=0)
"""Nodes see each commit by itself, as they do if the leader is slow. In virtual time, a batch hides
the states between the commits of the controllers.
"""
STEP_LIMIT_S = 600
"""Steps take less on average, even without a manager, unless a command never returns."""


def simulate(scenario: Scenario) -> Run:
    run = Run(scenario)

    async def main(_rng) -> None:
        swarm, limit_s = SimulatedSwarm(scenario), STEP_LIMIT_S * (len(scenario.steps) + 1)
        with virtual_clients():
            async with swarm.cluster, asyncio.timeout(limit_s), asyncio.TaskGroup() as group:
                await swarm.remove_taint()
                background = group.create_task(swarm.run_tasks())
                await Driver(swarm, run, Path(directory)).run()
                background.cancel()

    with tempfile.TemporaryDirectory() as directory, compact_json():
        try:
            virtual_loop.run(main, scenario.seed)
        except Exception as error:  # noqa: BLE001  reported as a violation, so that it shrinks
            run.crash = _describe(error)
    return run


def _describe(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, Broken):
        return str(error).partition("\n")[0].partition(": ")[2]
    return "".join(traceback.format_exception(error, limit=-3)).strip()


class SimulatedSwarm:
    """Implements `driver.Swarm`."""

    epoch_s = EPOCH_S
    repository = "/backups"

    def __init__(self, scenario: Scenario) -> None:
        self.cluster = simulation.Swarm(
            scenario.seed,
            scenario.managers,
            scenario.workers,
            settings=UNBATCHED if scenario.seed % 2 else None,
        )
        self.tasks: list[Task] = []
        self._hosts = self.cluster.hosts
        self._running: dict[str, _App] = {}
        """By the swarm's id of the task."""
        self._accounts: dict[str, str] = {}
        self._behind_firewall: set[str] = set()
        self._unplugged: set[str] = set()
        self._is_provided = False
        self._rng = self.cluster.world.rng("requests")
        self._routing_changes: asyncio.Queue[str] = asyncio.Queue()
        for host in self._hosts.values():
            host.ingress = CountingIngress()
            for router in (host.ingress, host.data_plane):
                router.install = functools.partial(self._install, host.name, router.install)
            host.path_prober = FakePathProber(functools.partial(self._probe, host.name))
            runtime = host.runtime
            runtime.has_other_paths = False
            runtime.directories.update({path: {} for path in (*HOST_PATHS, DISK_PATH, READY_PATH)})
            runtime.mount(DISK_PATH)
            runtime.settings_of = self._settings_of
            runtime.on_start = functools.partial(self._start, host, runtime.on_start)

    def now(self) -> float:
        return asyncio.get_running_loop().time()

    # --- clients

    async def remove_taint(self) -> None:
        await self.swarmpy(["node", "update", "--taint-rm", TAINT.key, self.cluster.tainted])

    async def swarmpy(self, argv: list[str], user: str = "") -> Command:
        return await run_program(cli, argv, functools.partial(self._connect, user))

    async def sdk_deploy(self, argv: list[str]) -> Command:
        return await run_program(sdk_deploy.main, argv, functools.partial(self._connect, ""))

    async def push(self, subject: str, files: dict[str, str]) -> str:
        return self.cluster.world._git.push(GIT_URL, subject, files)

    async def accept(self, user: str, invitation: str) -> None:
        """The in-memory transport needs no certificate, only the account's id."""
        accounts = self.cluster.newest_view().accounts
        self._accounts[user] = next(one.id for one in accounts if one.spec.name.endswith(user))

    def _connect(self, user: str) -> Connection:
        managers = sorted(self.cluster.world.managers, key=lambda name: not self._hosts[name].is_up)
        peer = self._hosts[managers[0]].identity()
        if user:
            peer = Peer(self._accounts.get(user, user), NODE_ROLE_UNSPECIFIED, CLUSTER_ID)
        transport = MemoryTransport(self.cluster.network, simulation.PEOPLE, lambda: peer)
        return Connection([f"{name}:{API_PORT}" for name in managers], transport.channel)

    # --- tasks

    def _settings_of(self, spec) -> dict[str, str]:
        """Return what app.sh does with a container's variables."""
        given = spec.environment
        settings = {
            "healthy_after_s": str(int(given.get("START_S", "0")) + START_INTERVAL_S),
            "listens_after_s": str(int(given.get("START_S", "0")) + _App.STARTUP_S),
            "ports": given.get("PORT", "80"),
            "stop_s": given.get("STOP_S", "0"),
            "exit_code": given.get("EXIT_CODE", "0"),
        }
        if "NO_PORT" in given:
            settings["listens_after_s"] = "inf"
        if "EXIT_AFTER_S" in given:
            settings["exit_after_s"] = str(float(given["EXIT_AFTER_S"]) + _App.STARTUP_S / 2)
        if "NEEDS" in given and not self._is_provided:
            settings |= {"exit_after_s": str(_App.STARTUP_S / 2), "exit_code": "1"}
        if "FAILS_CHECK" in given or MISSING_PROGRAM in spec.health_check.test:
            settings["healthy_after_s"] = "inf"
        is_short = 0 < spec.health_check.start_period_s < UNHEALTHY_AFTER_S
        if is_short and float(settings["healthy_after_s"]) > UNHEALTHY_AFTER_S:
            settings["unhealthy_after_s"] = str(UNHEALTHY_AFTER_S)
            settings["recovers_after_s"] = settings["healthy_after_s"]
        return settings

    def _start(self, host, check_invariants, task) -> None:
        check_invariants(task)
        if earlier := self._running.pop(task.id, None):
            earlier.observe_exit(self.now())
        app = _App(host, task, f"t{len(self.tasks) + 1}", self.now())
        self._running[task.id] = app
        self.tasks.append(app.seen)

    async def run_tasks(self) -> None:
        """Let the tasks write until cancelled. Raises Broken if an invariant is violated."""
        while True:
            await asyncio.sleep(POLL_S)
            self.cluster.raise_if_broken()
            for task_id, app in list(self._running.items()):
                if app.observe_exit(self.now()):
                    del self._running[task_id]
                elif self._has_lost_dependency(app):
                    app.host.runtime.kill(task_id, code=1)
                elif self.now() >= app.seen.writes_s[-1] + 1:
                    app.write(self.now())

    def _has_lost_dependency(self, app: _App) -> bool:
        if not app.needs or self.now() < app.seen.started_s + DEPENDENCY_TIMEOUT_S:
            return False
        others = [one for one in self.tasks if (one.stack, one.service) == (STACK, app.needs)]
        lost = {name for name, host in self._hosts.items() if not host.is_up} | self._unplugged
        nodes = (one.node for one in others if one.ended_s > self.now())
        is_served = any(
            node == app.seen.node or lost.isdisjoint((node, app.seen.node)) for node in nodes
        )
        return any(one.node in lost for one in others) and not is_served

    async def kill(self, task: Task) -> None:
        for task_id, app in self._running.items():
            if app.seen is task and task_id in app.host.running():
                app.host.runtime.kill(task_id)

    async def hang(self, task: Task) -> None:
        for app in self._running.values():
            if app.seen is task:
                app.hang(self.now())

    # --- requests

    async def _install(self, node: str, install, table):
        failures = await install(table)
        self._routing_changes.put_nowait(node)
        return failures

    async def routing_change(self) -> str:
        return await self._routing_changes.get()

    async def request(self, node: str, entry: str, *, is_outsider: bool) -> tuple[str, str]:
        """Follow the tables that the node's agent has installed, as the kernel and ingress do."""
        if entry.isdecimal():
            app = await self._responder(await self._port_backend(node, Listener("tcp", int(entry))))
            return app.response(b"/") if app else ("", "refused")
        client = Forwarded(OUTSIDER_ADDRESS if is_outsider else CLIENT_ADDRESS, 0, 80, is_tls=False)
        headers = cached_headers(f"Host: {entry}".encode())
        path = "/" if is_outsider else f"{PREFIX}/"
        request = Request(f"GET {path}".encode(), headers, client)
        backend, error = await self._route_backend(node, request)
        if (app := await self._responder(backend)) is None:
            return "", error
        self._hosts[node].ingress.count(backend.task_id, app.status(request.path))
        return app.response(request.path)

    async def _responder(self, backend) -> _App | None:
        """Return the program that answers at a backend. A hung one blocks until it exits."""
        app = self._running.get(backend.task_id) if backend else None
        if not (app and app.answers(backend.port, self.now())):
            return None
        if app.seen.hung_s <= self.now():
            await app.has_exited.wait()
            return None
        return app

    async def _port_backend(self, node: str, listener: Listener):
        """A held SYN waits in the node's queue. The client repeats a lost one at growing intervals,
        and each is routed again.
        """
        data_plane, delay_s = self._hosts[node].data_plane, 1
        while True:
            is_held = data_plane.tables and listener in data_plane.tables[-1].held
            endpoint = self._next_of(data_plane.reachable(listener.port))
            if self._reaches(node, endpoint.host) if endpoint else not is_held:
                return endpoint
            await asyncio.sleep(delay_s if endpoint else POLL_S)
            delay_s *= 2 if endpoint else 1

    async def _route_backend(self, node: str, request: Request):
        """Return an upstream, and the status with which the ingress answers if that fails.

        As in the ingress, a held request does not pass its route's filters again if they change.
        It is refused if the route gets another access restriction.
        """
        ingress, timeouts = self._hosts[node].ingress, 0
        host, path = request.headers.hop.authority, request.path
        filtered_by, passed = None, None
        while ingress.running and ingress.tables and timeouts < CONNECT_ATTEMPTS:
            rule = ingress._matcher.find(host, path, b"GET", b"", request.forwarded.client)
            if rule is None:
                return None, "404"
            table = ingress.tables[-1]
            route = table.routes[rule.route]
            restrictions = set(ingress.config.routes[rule.route].restrictions)
            if passed is not None and not restrictions <= passed:
                return None, "503"
            passed = restrictions
            if filtered_by is None or route.id != filtered_by.id:
                filtered_by = ingress.config.routes[rule.route]
                for one in filtered_by.filters:
                    if reply := one.apply(request, self.now()):
                        return None, str(reply.status)
            pools = [table.pools[share.pool_id] for share in route.shares]
            upstream = self._next_of([upstream for pool in pools for upstream in pool.upstreams])
            if upstream is None and not any(pool.hold for pool in pools):
                return None, "503"
            if upstream is not None and self._reaches(node, upstream.host):
                if filtered_by.task_prefixes:
                    filtered_by.rewrite_for(upstream.task_id, request, path)
                return upstream, "502"
            timeouts += upstream is not None
            await asyncio.sleep(POLL_S if upstream is None else CONNECT_S)
        return None, "502"

    def _next_of(self, backends):
        return self._rng.choice(backends) if backends else None

    def _reaches(self, node: str, other: str) -> bool:
        network = self.cluster.network
        return node == other or (
            self._behind_firewall.isdisjoint((node, other))
            and network.passes(node, other)
            and network.passes(other, node)
        )

    def _probe(self, node: str, other: str) -> bool | None:
        """A real node does not probe a member that gossip holds dead, and gossip is not run."""
        is_live = self._hosts[other].is_up and self._unplugged.isdisjoint((node, other))
        return self._reaches(node, other) if is_live else None

    # --- faults

    async def break_node(self, fault: str, node: str) -> None:
        cluster = self.cluster
        if fault in {"power-cut", "lose"}:
            await cluster.crash(node)
        elif fault == "stop":
            await cluster.stop(node)
        elif fault == "restart":
            await cluster.stop_for_restart(node)
            await asyncio.sleep(RESTART_S)
        elif fault == "engine":
            cluster.engine(node, answers=False)
        elif fault == "firewall":
            self._behind_firewall.add(node)
        elif fault == "flush":
            self._hosts[node].faults.append(OUTBOUND_NAT_LOST)
        elif fault == "clock":
            cluster.skew(node, 86_400)
        elif fault == "unmount":
            self._hosts[node].runtime.unmount(DISK_PATH)
        else:
            self._unplug(node)

    def _unplug(self, node: str) -> None:
        self._unplugged.add(node)
        for other in (*self._hosts, simulation.PEOPLE):
            if other != node:
                self.cluster.partition(node, other)

    async def repair_node(self, fault: str, node: str) -> None:
        if fault == "engine":
            self.cluster.engine(node, answers=True)
        elif fault == "firewall":
            self._behind_firewall.remove(node)
        elif fault == "flush":
            self._hosts[node].faults.clear()
        elif fault == "clock":
            self.cluster.skew(node, 0)
        elif fault == "unmount":
            self._hosts[node].runtime.mount(DISK_PATH)
        elif fault == "unplug":
            self._unplugged.remove(node)
            for other in (*self._hosts, simulation.PEOPLE):
                if other not in self._unplugged:
                    self.cluster.mend(node, other)
        else:
            self.cluster.restart(node)

    async def chaos(self, seconds: float) -> None:
        if len(self._hosts) > 1:
            await FaultSchedule(self.cluster).run(seconds)

    # --- disks

    async def leave_volume(self, node: str, name: str, file: str) -> None:
        self._hosts[node].runtime.volume_data.create_external(name)[file] = b"\n"

    async def provide(self) -> None:
        self._is_provided = True

    async def stored(self, nodes: list[str]) -> Records:
        longest: Records = {}
        for node in nodes:
            for files in self._hosts[node].runtime.stored_files():
                for name, count in _records(files).items():
                    longest[name] = max(count, longest.get(name, 0))
        return longest


class FakePathProber:
    """Implements `interfaces.PathProber`. `reaches(address)` is None if that is unknown."""

    def __init__(self, reaches) -> None:
        self._reaches = reaches

    async def try_path(self, _traffic, addresses) -> dict[str, str]:
        results = {address: self._reaches(address) for address in addresses}
        return {key: "" if ok else NO_ANSWER for key, ok in results.items() if ok is not None}

    def answers_probes(self) -> bool:
        return True

    async def try_port(self, target) -> PortProbe:
        return PortProbe(address=target.address, purpose=target.purpose, stream_s=0.001)

    async def mtu_to(self, _host: str, _port: int) -> tuple[int, int]:
        return 0, 0

    def host_state(self) -> NodeProbe:
        return NodeProbe()


class _App:
    """One run of app.sh in a fake container."""

    STARTUP_S = 0.05

    def __init__(self, host, task, run_id: str, now_s: float) -> None:
        self.host = host
        self.has_exited = asyncio.Event()
        self._task_id = task.id
        self._own_container = host.runtime.container(task.id)
        spec = task.spec.containers[0]
        self._variables = spec.environment
        self.needs = spec.environment.get("DEPENDS", "")
        self._mounts = [one for one in spec.mounts if one.target.startswith("/mnt/")]
        stack, service = names_of(task.service_name)
        version = int(self._variables.get("VERSION", "0"))
        if any(mount.target == "/mnt/code" for mount in self._mounts):
            version = int(host.runtime.files_at(task.id, "/mnt/code")["version"])
        self.seen = Task(run_id, stack, service, version, task.slot, host.name, now_s)
        for mount in self._mounts:
            self.seen.found[mount.target] = _records(host.runtime.files_at(task.id, mount.target))
        self._append(now_s)

    @property
    def _container(self):
        """Once a later task has taken it over, this is the container as it was until then."""
        return self.host.runtime.earlier_runs.get((self._task_id, ""), self._own_container)

    def write(self, now_s: float) -> None:
        if not self.host.runtime.is_paused(self._task_id):
            self._append(now_s)

    def _append(self, now_s: float) -> None:
        self.seen.writes_s.append(now_s)
        for mount in self._mounts:
            if not (mount.read_only or "ONLY_READS" in self._variables):
                files = self.host.runtime.files_at(self._task_id, mount.target)
                name = record_file(self.seen.id, mount.target)
                files[name] = files.get(name, b"") + b"\n"

    def hang(self, now_s: float) -> None:
        """Let this run fail its check. A restart of the container ends that."""
        container = self._container
        failure = {
            "unhealthy_after_s": str(now_s - self.seen.started_s + UNHEALTHY_AFTER_S),
            "bad_runs": str(container.runs),
        }
        container._configure({**container._settings, **failure})
        container.changed.set()

    def observe_exit(self, now_s: float) -> bool:
        """Record the end of the container, and return whether it has ended."""
        container = self._container
        if container.is_running(now_s) and self._task_id in self.host.runtime.prepared:
            return False
        self.seen.ended_s = min(container.ended_at, now_s)
        self.seen.exit_code = container.exit.code if container.ended_at < math.inf else None
        self.has_exited.set()
        return True

    def answers(self, host_port: int, now_s: float) -> bool:
        ready_s = self.seen.started_s + float(self._variables.get("START_S", "0")) + self.STARTUP_S
        targets = [one.target for one in self._container.ports if one.host_port == host_port]
        is_listening = self._container.is_running(now_s) and now_s >= ready_s
        return is_listening and int(self._variables.get("PORT", "80")) in targets

    def status(self, path: bytes) -> int:
        if "STATUS" in self._variables:
            return int(self._variables["STATUS"])
        return 404 if "NO_PREFIX" in self._variables and path != b"/" else 200

    def response(self, path: bytes) -> tuple[str, str]:
        """Return its id or an error."""
        status = self.status(path)
        return (self.seen.id, "") if status == 200 else ("", str(status))


def names_of(service_name: str) -> tuple[str, str]:
    """Return the stack and the name in its file. A run of a cron job has a suffix."""
    stack, _, name = service_name.rpartition("_")
    return stack, name.partition("-")[0]


def _records(files: dict[str, bytes]) -> Records:
    return {name: len(data) for name, data in files.items() if name.endswith(".rec")}
