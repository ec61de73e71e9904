"""Executes scenario commands against the orchestrator's test environment.

nodes N                       set the node count (default 3); must come first
image NAME exits CODE after S | rejected | placed nowhere
deploy                        create or update services, and create cron jobs, from the manifest
remove SERVICE
kill TASK                     TASK is a name from the record, such as web.1#2
forget TASK                   request the task's removal
crash | revive | drain | activate | pause NODE
suspend | resume SERVICE      suspend or resume its updates
run S                         advance time and record the changes
"""

import tempfile
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from swarmpy.manifest.load import load_stack
from swarmpy.pb.objects_pb2 import CronJob, Task
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    Availability,
)
from tests.core.toy_cluster import TaskBehavior, ToyCluster, exits
from tests.scenarios.record import STACK, Recorder, short_name
from tests.scenarios.script import Step


def _set_availability(world: ToyCluster, node: str, how: Availability.ValueType) -> None:
    with world.node(node) as row:
        row.spec.availability = how


NODE_VERBS: dict[str, Callable[[ToyCluster, str], None]] = {
    "crash": ToyCluster.crash,
    "revive": ToyCluster.revive,
    "drain": partial(_set_availability, how=AVAILABILITY_DRAIN),
    "activate": partial(_set_availability, how=AVAILABILITY_ACTIVE),
    "pause": partial(_set_availability, how=AVAILABILITY_PAUSE),
}


class ScenarioRunner:
    def __init__(self) -> None:
        self._record = Recorder()
        self._world = ToyCluster(on_commit=self._record.watch)

    def play(self, step: Step) -> Iterable[str]:
        """Execute a step and return the lines to record below it."""
        match step.command.split():
            case ["nodes", count]:
                self._record = Recorder()
                self._world = ToyCluster(int(count), on_commit=self._record.watch)
            case ["image", image, *arguments]:
                self._set_image_behaviour(image, arguments)
            case ["deploy"]:
                self._deploy(_stack(step.manifest))
            case ["remove", name]:
                self._world.remove(self._id_of(name))
            case ["kill", name]:
                self._world.kill(self._task(name))
            case ["forget", name]:
                with self._world.change() as tx, tx.tasks.edit(self._task(name).id) as task:
                    task.desired_state = TASK_STATE_REMOVE
            case [("suspend" | "resume") as verb, name]:
                with self._world.change() as tx, tx.services.edit(self._id_of(name)) as service:
                    service.paused = verb == "suspend"
            case [verb, node] if verb in NODE_VERBS:
                NODE_VERBS[verb](self._world, node)
            case ["run", seconds]:
                self._world.settle(round(float(seconds.removesuffix("s")) * 1000))
                return self._record.take()
            case _:
                raise AssertionError(f"no such command: {step.command}")
        return ()

    def _set_image_behaviour(self, image: str, arguments: list[str]) -> None:
        match arguments:
            case ["exits", code, "after", seconds]:
                runs_ms = round(float(seconds.removesuffix("s")) * 1000)
                self._world.behaviors[image] = exits(runs_ms, int(code))
            case ["rejected"]:
                self._world.behaviors[image] = TaskBehavior(0, TASK_STATE_REJECTED)
            case ["placed", "nowhere"]:
                self._world.never_placed.add(image)
            case _:
                raise AssertionError(f"unknown image behaviour: {' '.join(arguments)}")

    def _deploy(self, stack: StackSpec) -> None:
        for spec in stack.services:
            self._world.deploy(spec, f"id-{spec.name}", stack_id=STACK)
        with self._world.change() as tx:
            for cron in stack.cron_jobs:
                now_ms = self._world.clock.now_ms
                tx.cron_jobs.create(CronJob(id=cron.name, spec=cron, considered_until_ms=now_ms))

    def _id_of(self, name: str) -> str:
        (found,) = (
            row.id for row in self._world.view.services if short_name(row.spec.name) == name
        )
        return found

    def _task(self, name: str) -> Task:
        (found,) = (row for row in self._world.view.tasks if self._record.name(row) == name)
        return found


def _stack(manifest: str) -> StackSpec:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "compose.yaml")
        path.write_text(manifest)
        return load_stack([path], name=STACK, environment={}).spec
