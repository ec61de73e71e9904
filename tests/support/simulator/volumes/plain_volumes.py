"""A seeded operator who changes a stack with plain volumes, and the nodes that it runs on.

    db ──> solo        app ──> cache        app, worker ──> shared        tool ──> undeclared

`tool` is a service outside the stack. None of the commands asks for an empty volume, so the
journals (journal.py) must hold throughout. While a volume has one copy per node, a constraint
keeps its service on the node that has the data.

It sends the commands that relocate or replace a volume, so that faults can be aimed at the phases
of a move. Releases, scaling and rollbacks are drawn by tests/operator_sim.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from swarmpy.core.model.volumes import engine_name, is_bound, is_moving
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import Retirement
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    ClusterSpec,
    ServiceSpec,
    StackSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_ROLLBACK,
    UPDATE_ORDER_START_FIRST,
    Availability,
)
from swarmpy.pb.volume_archive_pb2 import RestoreVolumeFrame
from swarmpy.pb.volume_move_pb2 import MoveVolumeRequest
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import service_spec, task_spec
from tests.support.conformance.volume_data import plain_tar
from tests.support.simulator.swarm.workload import CALL_S
from tests.support.simulator.volumes.journal import FILE, Journal

if TYPE_CHECKING:
    from swarmpy.pb.control_pb2_grpc import ControlAsyncStub
    from tests.support.simulator.swarm.simulation import Swarm


STACK = "shop"
MOUNTS = {"db": ("solo",), "app": ("shared", "cache"), "worker": ("shared",)}
UNDECLARED = "undeclared"
PAUSE_S = (0.5, 4.0)
SETTLE_S = 5.0
RETRY_S = 1.0
PATIENCE_S = 90.0
"""Longer than the faults can keep a command from succeeding."""


@dataclass(frozen=True, slots=True)
class ServiceChoices:
    version: int = 1
    replicas: int = 1
    constraint: str = ""
    is_broken: bool = False
    starts_first: bool = False


@dataclass(frozen=True, slots=True)
class StackFile:
    """What the operator has written in the stack's file."""

    services: dict[str, ServiceChoices] = field(
        default_factory=lambda: dict.fromkeys(MOUNTS, ServiceChoices())
    )
    scopes: dict[str, str] = field(default_factory=dict)
    """Volume -> "pinned" or "node". The others are plain."""
    rolls_back: bool = False
    hog_node: str = ""
    """The node that a service with a high priority fills."""

    def changed(self, name: str, **choices: Any) -> StackFile:
        service = replace(self.services[name], **choices)
        return replace(self, services={**self.services, name: service})

    def spec(self) -> StackSpec:
        spec = StackSpec(name=STACK)
        for name in sorted({name for names in MOUNTS.values() for name in names}):
            given = self.scopes.get(name)
            scope = VOLUME_SCOPE_PINNED if given == "pinned" else VOLUME_SCOPE_NODE
            volume = VolumeSpec(name=f"{STACK}_{name}", scope=scope, per_node=given == "node")
            spec.volumes.append(volume)
        for name, choices in self.services.items():
            sources = (f"{STACK}_{volume}" for volume in MOUNTS[name])
            spec.services.append(_service(f"{STACK}_{name}", choices, *sources))
            if self.rolls_back:
                spec.services[-1].update.failure_action = FAILURE_ACTION_ROLLBACK
        if self.hog_node:
            task = task_spec(cpus=4, constraints=[_on(self.hog_node)])
            task.priority = 100
            spec.services.append(service_spec(f"{STACK}_hog", task=task))
        return spec


class PlainVolumes:
    """Sends one command at a time. With `is_upgrade`, the volumes exist before they are bound."""

    def __init__(self, swarm: Swarm, *, is_upgrade: bool = False) -> None:
        self._swarm = swarm
        self._rng = swarm.world.rng("plain volumes")
        self._is_upgrade = is_upgrade
        self._file = StackFile()
        self._drained: list[str] = []
        self._serial = 1
        self.journals: list[Journal] = []

    async def create(self) -> None:
        """Prepare the swarm before the faults start. A new stack is deployed only by `run`."""
        if self._is_upgrade:
            await self._set_per_node_volumes(value=True)
            await self._run_on_two_nodes_in_turn()
        names = sorted({f"{STACK}_{name}" for names in MOUNTS.values() for name in names})
        self.journals = [Journal(self._swarm, name) for name in (*names, UNDECLARED)]
        if not self._is_upgrade:
            await self._create_tool(ServiceChoices())
        await asyncio.sleep(SETTLE_S)
        for journal in self.journals:
            journal.write()

    async def run(self, seconds: float) -> None:
        """Send random commands for the given duration, then undo what keeps tasks from running."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + seconds
        await (self._upgrade() if self._is_upgrade else self._insist(self._deploy_again))
        commands = (
            *(self._constrain, self._drain, self._change_scope) * 2,
            *(self._activate, self._add_node, self._rebalance, self._preempt, self._move),
            *(self._restore, self._prune, self._use_scope_node, self._restart_tool),
        )
        while loop.time() < end_s:
            await asyncio.sleep(self._rng.uniform(*PAUSE_S))
            command = self._rng.choice(commands)
            self._swarm.story.tell("operator", command=command.__name__)
            try:
                await command()
            except SwarmPyError as error:
                self._swarm.story.tell("operator_failed", error=error)
        await self._finish()

    async def finish_removal(self) -> bool:
        """Follow the remedy of `RemovalWaiting`, and return whether that was needed.

        A fault can fail the last deployment, which then keeps the services that it would remove.
        """
        stores = self._swarm.stores().values()
        states = (row.retirement for store in stores for row in store.view.services)
        if not any(_waits_for_deployment(state) for state in states):
            return False
        await self._insist(self._deploy_again)
        return True

    # --- before and after the random commands

    async def _run_on_two_nodes_in_turn(self) -> None:
        """Leave outdated copies on one node, as a release without binding would."""
        old, current = self._rng.sample(self._nodes(), 2)
        await self._deploy(_all_on(old))
        await asyncio.sleep(SETTLE_S)
        runtime = self._swarm.hosts[old].runtime
        for task_id in sorted(runtime.running()):
            runtime.volume_data.append(task_id, FILE, b"outdated\n")
        await self._deploy(_all_on(current))
        await self._create_tool(ServiceChoices(constraint=_on(current)))
        await asyncio.sleep(SETTLE_S)

    async def _upgrade(self) -> None:
        await self._insist(partial(self._set_per_node_volumes, value=False))
        await self._swarm.until(
            lambda: all(map(_node_of, self.journals)), PATIENCE_S, "the volumes are bound"
        )
        await self._insist(partial(self._deploy, StackFile()))
        update = api.UpdateServiceRequest(service="tool", spec=_tool(ServiceChoices()))
        await self._insist(lambda: self._call("UpdateService", update))

    async def _finish(self) -> None:
        while self._drained:
            await self._insist(self._activate)
        for journal in self.journals:
            if journal.is_deleted:
                await self._insist(partial(self._restore, journal))
        services = dict.fromkeys(MOUNTS, ServiceChoices(version=self._next_serial()))
        await self._insist(partial(self._deploy, StackFile(services)))

    # --- commands

    async def _constrain(self) -> None:
        node = self._rng.choice(self._nodes())
        choices = ("", _on(node), f"node.id != {self._busy_node()}")
        await self._change_service(constraint=self._rng.choice(choices))

    async def _change_scope(self) -> None:
        scopes = {self._rng.choice(("solo", "shared", "cache")): self._rng.choice(("", "pinned"))}
        await self._deploy(replace(self._file, scopes={**self._file.scopes, **scopes}))

    async def _use_scope_node(self) -> None:
        """Give `solo` one copy per node for a moment, while `db` cannot leave its node."""
        journal = next(item for item in self.journals if item.name == f"{STACK}_solo")
        node = _node_of(journal)
        if not node:
            return
        file = self._file.changed("db", constraint=_on(node), replicas=1)
        await self._deploy(file)
        await asyncio.sleep(SETTLE_S)
        runtime, row = self._swarm.hosts[node].runtime, journal.row()
        running = [runtime.made[key] for where, key in journal.writers() if where == node]
        # A task of an earlier version has no such constraint, and its replacement could leave.
        is_confined = [task.spec.placement.constraints for task in running] == [[_on(node)]]
        if row is None or is_moving(row) or not is_confined:
            return
        with suppress(SwarmPyError):
            await self._deploy(replace(file, scopes={**file.scopes, "solo": "node"}))
            await asyncio.sleep(self._rng.uniform(*PAUSE_S))
        await self._insist(partial(self._deploy, file.changed("db", version=self._next_serial())))
        await self._swarm.until(lambda: bool(_node_of(journal)), PATIENCE_S, "it is bound again")

    async def _preempt(self) -> None:
        node = "" if self._file.hog_node else self._busy_node()
        await self._deploy(replace(self._file, hog_node=node))

    async def _drain(self) -> None:
        self._drained.append(self._busy_node())
        await self._set_availability(self._drained[-1], AVAILABILITY_DRAIN)

    async def _activate(self) -> None:
        if self._drained:
            await self._set_availability(self._drained[0], AVAILABILITY_ACTIVE)
            del self._drained[0]

    async def _add_node(self) -> None:
        host = self._swarm.new_worker()
        for journal in self.journals:
            journal.watch(host)
        await self._swarm.join(host, PATIENCE_S)

    async def _rebalance(self) -> None:
        await self._call("Rebalance", api.RebalanceRequest())

    async def _restart_tool(self) -> None:
        await self._call("RestartService", api.RestartServiceRequest(service="tool"))

    async def _move(self) -> None:
        volume, node = self._rng.choice(self.journals).name, self._rng.choice(self._nodes())
        await self._call("MoveVolume", MoveVolumeRequest(volume=volume, node=node))

    async def _restore(self, journal: Journal | None = None) -> None:
        deleted = [item for item in self.journals if item.is_deleted]
        journal = journal or self._rng.choice(deleted or self.journals)
        name, content = journal.name, f"archive-{self._next_serial()}\n".encode()

        async def frames() -> AsyncIterator[RestoreVolumeFrame]:
            yield RestoreVolumeFrame(volume=name, force=True)
            yield RestoreVolumeFrame(data=plain_tar({FILE: content}))
            yield RestoreVolumeFrame(end=True)

        with journal.replacing(content), convert_grpc_errors():
            async for _ in self._client().RestoreVolume(frames(), timeout=2 * CALL_S):
                pass

    async def _prune(self) -> None:
        """Delete `solo` from its engine while `db` is scaled down, like `docker volume prune`."""
        journal = next(item for item in self.journals if item.name == f"{STACK}_solo")
        file = self._file
        if not journal.acknowledged:
            return
        await self._deploy(file.changed("db", replicas=0))
        await asyncio.sleep(SETTLE_S)
        row = journal.row()
        if row is not None and is_bound(row) and not (is_moving(row) or row.copies):
            runtime = self._swarm.hosts[row.node_ids[0]].runtime
            if all(runtime.made[key].service_name != f"{STACK}_db" for key in runtime.prepared):
                self._swarm.story.tell("FAULT prune", node=row.node_ids[0])
                runtime.volume_data.delete(engine_name(row))
                journal.is_deleted = True
        await self._deploy(file)

    # --- requests

    async def _change_service(self, **choices: Any) -> None:
        await self._deploy(self._file.changed(self._rng.choice(sorted(MOUNTS)), **choices))

    async def _deploy_again(self) -> None:
        await self._deploy(self._file)

    async def _deploy(self, file: StackFile) -> None:
        """Deploy with the index of a plan, so that a delayed request cannot undo a later one."""
        self._swarm.story.tell("operator_deploys", file=file)
        request = api.DeployStackRequest(spec=file.spec(), dry_run=True)
        plan = await self._call("DeployStack", request)
        request.dry_run, request.check_index = False, plan.index
        await self._call("DeployStack", request)
        self._file = file

    async def _create_tool(self, choices: ServiceChoices) -> None:
        await self._call("CreateService", api.CreateServiceRequest(spec=_tool(choices)))

    async def _set_availability(self, node: str, value: Availability.ValueType) -> None:
        self._swarm.story.tell("operator_sets", node=node, availability=Availability.Name(value))
        await self._call("UpdateNode", api.UpdateNodeRequest(node=node, availability=value))

    async def _set_per_node_volumes(self, *, value: bool) -> None:
        settings = ClusterSpec(per_node_volumes=value)
        await self._call("UpdateCluster", api.UpdateClusterRequest(settings=settings))

    async def _call(self, method: str, request: object) -> Any:
        with convert_grpc_errors():
            return await getattr(self._client(), method)(request, timeout=CALL_S)

    async def _insist[T](self, command: Callable[[], Awaitable[T]]) -> T:
        """Repeat a command until it succeeds."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + PATIENCE_S
        while True:
            try:
                return await command()
            except SwarmPyError as error:
                self._swarm.story.tell("operator_failed", error=error)
                if loop.time() > end_s:
                    self._swarm.story.blame(f"a command still fails after {PATIENCE_S} s: {error}")
                    self._swarm.raise_if_broken()
            await asyncio.sleep(RETRY_S)

    def _client(self) -> ControlAsyncStub:
        managers = [name for name in self._swarm.world.managers if self._swarm.hosts[name].is_up]
        if not managers:
            raise Unavailable("no manager is up")
        return self._swarm.client(self._rng.choice(managers))

    def _nodes(self) -> list[str]:
        """Return the nodes without the tainted one."""
        return [name for name in sorted(self._swarm.hosts) if name != self._swarm.tainted]

    def _busy_node(self) -> str:
        """Return the node of one of the volumes, or any node if that has none."""
        return _node_of(self._rng.choice(self.journals)) or self._rng.choice(self._nodes())

    def _next_serial(self) -> int:
        self._serial += 1
        return self._serial


def _node_of(journal: Journal) -> str:
    row = journal.row()
    return row.node_ids[0] if row is not None and is_bound(row) else ""


def _waits_for_deployment(state: Retirement) -> bool:
    """Return whether a removal has an obstacle that another deployment can clear."""
    if not state.obstacle:
        return False
    if state.successor_is_unplaceable:
        return False  # it waits for a node that can run the successor
    return not state.HasField("data_changes")


def _on(node: str) -> str:
    return f"node.id == {node}"


def _all_on(node: str) -> StackFile:
    return StackFile(dict.fromkeys(MOUNTS, ServiceChoices(constraint=_on(node))))


def _tool(choices: ServiceChoices) -> ServiceSpec:
    return _service("tool", choices, UNDECLARED)


def _service(name: str, choices: ServiceChoices, *sources: str) -> ServiceSpec:
    labels = {"fake.stop_s": "1", **({"fake.exit_after_s": "0.5"} if choices.is_broken else {})}
    constraints = filter(None, [choices.constraint])
    task = task_spec(f"demo:{choices.version}", cpus=0.25, labels=labels, constraints=constraints)
    task.restart.max_delay_s = 4.0
    for source in sources:
        task.containers[0].mounts.add(source=source, target=f"/{source}")
    spec = service_spec(name, replicas=choices.replicas, task=task)
    spec.update.failure_action, spec.update.monitor_s = FAILURE_ACTION_CONTINUE, 2.0
    if choices.starts_first:
        spec.update.order = UPDATE_ORDER_START_FIRST
    return spec
