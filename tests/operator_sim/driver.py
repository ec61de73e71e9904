"""Runs a scenario on a swarm, while it sends requests and asks for the status."""

import asyncio
import itertools
from functools import partial
from pathlib import Path
from typing import Protocol

from tests.operator_sim import commands
from tests.operator_sim.compose import HANG, PROJECT_FILES, WORKLOAD, compose_text, edited_files
from tests.operator_sim.following import Following
from tests.operator_sim.observations import (
    LEFTOVER,
    Command,
    Fault,
    Records,
    Request,
    Run,
    StepResult,
    Task,
    releases,
)
from tests.operator_sim.scenario import DISK_PATH, OTHER_STACK, STACK, Step, data_name

REQUEST_INTERVAL_S = 0.5
REQUEST_TIMEOUT_S = 60
"""As long as nginx waits for a connection."""
STATUS_INTERVAL_S = 10
FAULTS = {
    "power-cut": "cut the power of {node} for {number} s",
    "stop": "run swarmpy stop on {node}, and swarmpy start after {number} s",
    "restart": "run swarmpy restart on {node}",
    "unplug": "disconnect {node} from the network for {number} s",
    "engine": "kill the dockerd of {node}, and start it after {number} s",
    "firewall": "drop the packets between {node} and other nodes' tasks for {number} s",
    "flush": "flush the firewall of {node}, and restart its dockerd after {number} s",
    "clock": "set the clock of {node} a day ahead, and correct it after {number} s",
    "unmount": f"reboot {{node}} without the disk at {DISK_PATH}, and mount it after {{number}} s",
    "lose": "switch {node} off permanently",
    "kill": "kill the container of {name}",
    "hang": f"run sh -c '{HANG}' in {{number}} of the containers of {{name}}",
    "chaos": "inject random host, network and disk faults for {number} s",
}
COMBINED_FAULTS = ({"unplug", "power-cut"}, {"unmount", "power-cut"})
"""The faults that one node can have at the same time."""


class Swarm(Protocol):
    """A running swarm whose nodes have the scenario's names and host paths."""

    epoch_s: float
    """The Unix time at which `now` was 0."""
    repository: str
    """A location for backups that all nodes reach."""
    tasks: list[Task]
    """Every container that has started, in that order. It is updated while they run."""

    def now(self) -> float: ...

    async def swarmpy(self, argv: list[str], user: str = "") -> Command:
        """Run the CLI on a machine that is not a node, as an administrator or as a member."""

    async def sdk_deploy(self, argv: list[str]) -> Command:
        """Run sdk_deploy.py there."""

    async def push(self, subject: str, files: dict[str, str]) -> str:
        """Add a commit with these files to `commands.GIT_URL`, and return its id."""

    async def accept(self, user: str, invitation: str) -> None:
        """Give a member the identity that an invitation stands for."""

    async def request(self, node: str, entry: str, *, is_outsider: bool) -> tuple[str, str]:
        """Send a request to a node's port or route. Return the task's id, and the error."""

    async def routing_change(self) -> str:
        """Return the next node whose ports or routes change, if that can be observed."""

    async def break_node(self, fault: str, node: str) -> None:
        """Start one of the `FAULTS` that name a node."""

    async def repair_node(self, fault: str, node: str) -> None: ...

    async def kill(self, task: Task) -> None: ...

    async def hang(self, task: Task) -> None: ...

    async def chaos(self, seconds: float) -> None:
        """Inject random faults for that long, and return when all have ended."""

    async def leave_volume(self, node: str, name: str, file: str) -> None:
        """Create a volume as `docker compose up` does, with one record in a file."""

    async def provide(self) -> None:
        """Create the file `flag` in `READY_PATH` on every node."""

    async def stored(self, nodes: list[str]) -> Records:
        """Return the longest copy of every record file on these nodes' disks."""


class Driver:
    def __init__(self, swarm: Swarm, run: Run, directory: Path) -> None:
        """`run` is filled as the scenario proceeds. `directory` gets the projects."""
        self._swarm = swarm
        self._run = run
        self._scenario = run.scenario
        self._directory = directory
        self._following = Following(swarm, is_spread=run.scenario.is_spread)
        self._entries: dict[str, None] = {}
        self._has_outsider = False
        self._backed_up = sorted(
            {one.name for _, file in self._scenario.files for one in file.volumes if one.keep}
            | {x.name for x in self._scenario.steps if x.action == "backup" and "/" in x.name}
        )
        run.tasks, run.epoch_s = swarm.tasks, swarm.epoch_s

    async def run(self) -> None:
        await self._set_up()
        async with asyncio.TaskGroup() as observers:
            loops = [
                observers.create_task(self._send_requests()),
                observers.create_task(self._send_requests_at_changes()),
                observers.create_task(self._poll_status()),
            ]
            async with asyncio.TaskGroup() as background:
                for index, step in enumerate(self._scenario.steps):
                    result = StepResult(step, self._node_of(step), self._swarm.now())
                    self._run.results.append(result)
                    done = background.create_task(self._perform(index, result))
                    if not step.in_background:
                        await done
                    await asyncio.sleep(step.wait_s)
                    await self._inspect(result)
            for loop in loops:
                loop.cancel()

    async def _set_up(self) -> None:
        files = {"workload.yaml": WORKLOAD, "password": "example\n"}
        for stack, (name, text) in itertools.product((STACK, OTHER_STACK), PROJECT_FILES.items()):
            files[f"{stack}/{name}"] = text
        for name, text in files.items():
            (self._directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self._directory / name).write_text(text)
        if self._backed_up or any(file.has_backup for _, file in self._scenario.files):
            password = ("--password-file", str(self._directory / "password"))
            flags = (self._swarm.repository, *password, "--state-schedule", "off")
            added = await self._swarm.swarmpy([*commands.REPOSITORY, *flags])
            assert added.exit_code == 0, added.stderr

    # --- steps

    async def _perform(self, index: int, result: StepResult) -> None:
        step, swarm = result.step, self._swarm
        if step.action == "lose":
            result.what_if = await swarm.swarmpy(
                ["node", "what-if", "--format", "json", result.node]
            )
        if step.action == "hang":
            await self._hang(step)
        elif step.action == "unmount":
            # A running container would keep its mount, so the host boots without the disk.
            faults = (Step("power-cut", number=10), step)
            await asyncio.gather(*(self._inject(one, result.node) for one in faults))
        elif step.action in FAULTS:
            await asyncio.gather(*(self._inject(step, node) for node in result.node.split(", ")))
        elif step.action == "leftover":
            await swarm.leave_volume(result.node, f"{step.stack}_{step.name}", LEFTOVER)
        elif step.action == "provide":
            await swarm.provide()
        elif step.action != "wait":
            await self._command(index, result)

    async def _command(self, index: int, result: StepResult) -> None:
        step, swarm, directory = result.step, self._swarm, str(self._directory)
        path, user = commands.file_path(step, directory), commands.user_of(step)
        if step.file:
            Path(path).write_text(compose_text(step.file, is_spread=self._scenario.is_spread))
            for name, text in edited_files(step.file).items():
                (Path(path).parent / name).write_text(text)
            self._entries |= {entry: None for one in step.file.active for entry in one.entries}
            self._has_outsider |= any(one.is_restricted for one in step.file.active)
        if step.action in commands.SECRET_ACTIONS:
            (self._directory / commands.SECRET).write_text(f"{index}\n")
        if step.has_plan:
            result.plan = await swarm.swarmpy(commands.plan_line(step, directory), user)
        if step.commit:
            await self._following.deploy(index, result)
        elif step.client == "sdk":
            argv = commands.sdk_line(step, index, directory)
            result.command = await self._with_consent(result, swarm.sdk_deploy, argv)
        else:
            argv = commands.command_line(step, index, result.node, directory)
            argv = [word.replace(commands.LOCATION, swarm.repository) for word in argv]
            run = partial(swarm.swarmpy, user=user)
            result.command = await self._with_consent(result, run, argv)
            if "--node NODE" in result.command.stderr and (node := self._suggested_node(argv)):
                result.command = await swarm.swarmpy([*argv, "--node", node], user)
        if step.action in {"deploy", "rollback"}:
            result.history_at_exit = releases(await self._listing("stack", "history", step.stack))
        if step.action == "invite" and result.command.exit_code == 0:
            await swarm.accept(result.command.argv[-1], result.command.stdout)

    async def _with_consent(self, result: StepResult, run, argv: list[str]) -> Command:
        """Run a command. Repeat it as its error says, for as long as that names further risks."""
        while True:
            command = await run([*argv, *(f"--accept={item}" for item in result.accepted)])
            offered = commands.offered_items(command) - set(result.accepted)
            if not (offered and result.step.accepts_risks):
                return command
            result.accepted += sorted(offered)

    def _suggested_node(self, argv: list[str]) -> str:
        """Return the node that the last `node what-if` has named for this command, or ""."""
        asked = [one.what_if for one in self._run.results if one.what_if]
        lines = asked[-1].json().get("commands", ()) if asked and not asked[-1].exit_code else ()
        start = ["swarmpy", *(word for word in argv if word != "--force")]
        for words in map(str.split, lines):
            if words[: len(start)] == start and "--node" in words:
                return words[words.index("--node") + 1]
        return ""

    async def _hang(self, step: Step) -> None:
        swarm = self._swarm
        own = (one for one in swarm.tasks if (one.stack, one.service) == (step.stack, step.name))
        responsive = [one for one in own if min(one.ended_s, one.hung_s) > swarm.now()]
        for task in responsive[: step.number]:
            task.hung_s = swarm.now()
            await swarm.hang(task)

    async def _inject(self, step: Step, node: str) -> None:
        swarm, fault = self._swarm, Fault(step.action, node, self._swarm.now())
        is_overlapping = any(
            (other.node == node and {other.kind, step.action} not in COMBINED_FAULTS)
            or "chaos" in {other.kind, step.action}
            for other in self._active_faults()
        )
        if is_overlapping:
            return
        self._run.faults.append(fault)
        if step.action == "chaos":
            await swarm.chaos(step.number)
        elif step.action == "kill":
            if task := self._last_task(step.stack, step.name):
                await swarm.kill(task)
        else:
            await swarm.break_node(step.action, node)
            if step.action == "lose":
                return
            await asyncio.sleep(step.number)
            await swarm.repair_node(step.action, node)
        fault.ended_s = swarm.now()

    def _node_of(self, step: Step) -> str:
        if step.node == "@lost":
            return next((one.node for one in self._run.faults[::-1] if one.kind == "lose"), "none")
        cut = [one.node for one in self._active_faults() if one.kind == "power-cut"]
        if step.node == "@cut":
            return next(iter(cut), self._scenario.nodes[0])
        if step.node == "@managers":
            managers = self._scenario.nodes[: self._scenario.managers]
            return ", ".join(name for name in managers if name not in cut) or managers[0]
        if step.node == "@drained":
            drains = (one.node for one in reversed(self._run.results) if one.step.action == "drain")
            return next(drains, self._scenario.nodes[-1])
        if step.node.startswith("@"):
            task = self._last_task(step.stack, step.node[1:])
            return task.node if task else self._scenario.nodes[-1]
        return step.node

    def _last_task(self, stack: str, key: str) -> Task | None:
        services = (one for _, file in self._scenario.files for one in file.services)
        names = {(stack, one.name) for one in services if one.key == key}
        tasks = reversed(self._swarm.tasks)
        return next((task for task in tasks if (task.stack, task.service) in names), None)

    def _active_faults(self) -> list[Fault]:
        return [fault for fault in self._run.faults if fault.ended_s > self._swarm.now()]

    # --- observations

    async def _inspect(self, result: StepResult) -> None:
        revisions = await self._listing("stack", "history", "--show-values", result.step.stack)
        result.history, result.newest = releases(revisions), revisions[-1] if revisions else None
        result.source = await self._following.source()
        result.volumes = await self._listing("volume", "ls")
        for name in self._backed_up:
            result.snapshots[name] = await self._listing(
                "volume", "snapshots", data_name(STACK, name)
            )
        result.services = await self._listing("stack", "services", result.step.stack)
        lost = {fault.node for fault in self._run.faults if fault.kind == "lose"}
        result.stored = await self._swarm.stored([n for n in self._scenario.nodes if n not in lost])
        result.ended_s = self._swarm.now()

    async def _listing(self, *argv: str) -> list[dict] | None:
        command = await self._swarm.swarmpy([*argv, "--format", "json"])
        return command.json() if command.exit_code == 0 else None

    async def _poll_status(self) -> None:
        while True:
            await asyncio.sleep(STATUS_INTERVAL_S)
            self._run.statuses.append(await self._swarm.swarmpy(["status", "--format", "json"]))

    async def _send_requests(self) -> None:
        """Take turns among the nodes."""
        async with asyncio.TaskGroup() as requests:
            for turn in itertools.count():
                if nodes := self._balanced_nodes():
                    self._request_entries(requests, nodes[turn % len(nodes)], self._run.requests)
                await asyncio.sleep(REQUEST_INTERVAL_S)

    async def _send_requests_at_changes(self) -> None:
        async with asyncio.TaskGroup() as requests:
            while True:
                node = await self._swarm.routing_change()
                if node in self._balanced_nodes():
                    self._request_entries(requests, node, self._run.requests_at_changes)

    def _request_entries(self, group: asyncio.TaskGroup, node: str, results: list[Request]) -> None:
        for entry in self._entries:
            group.create_task(self._request(node, entry, results))
            if self._has_outsider and not entry.isdecimal():
                group.create_task(
                    self._request(node, entry, self._run.outsider_requests, is_outsider=True)
                )

    def _balanced_nodes(self) -> list[str]:
        """Like a load balancer, skip the nodes that are down."""
        down = {one.node for one in self._active_faults() if one.kind not in {"firewall", "flush"}}
        return [name for name in self._scenario.nodes if name not in down]

    async def _request(
        self, node: str, entry: str, results: list[Request], *, is_outsider: bool = False
    ) -> None:
        sent_s = self._swarm.now()
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                task_id, error = await self._swarm.request(node, entry, is_outsider=is_outsider)
        except TimeoutError:
            task_id, error = "", "timeout"
        results.append(Request(entry, node, sent_s, self._swarm.now(), task_id, error))
