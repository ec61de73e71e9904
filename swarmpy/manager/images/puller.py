"""Has nodes pull the images that an update waits for, as core/update/image_pull.py decides.

The jobs follow from the stored services, so a new leader starts the same ones again.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.auth.pod_security import runs_host_processes
from swarmpy.core.model.binds import TIMEZONE_PATH
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import is_pulling
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.storage.volumes.transfers import IMAGES
from swarmpy.core.update.image_pull import required_paths
from swarmpy.errors import SwarmPyError, TaskRefused
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import wait_for_either
from swarmpy.manager.controllers.task_preparation import require_volumes
from swarmpy.manager.dispatcher.assignments import image_assignments
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.pb.binds_pb2 import PATH_STATE_MISSING
from swarmpy.pb.objects_pb2 import RolloutStatus, Service
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S: Final = 1.0

type JobKey = tuple[str | int, ...]


class ImagePuller:
    """Runs one job for each service whose update is waiting for its images."""

    def __init__(
        self, ctx: ManagerContext, transfers: TransferBroker, storage: StorageBroker
    ) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._storage = storage

    async def run(self) -> None:
        await run_keyed_jobs(self._ctx.store, "services", self._jobs, "image pull")

    def _jobs(self) -> Iterator[KeyedJob]:
        for row in filter(is_pulling, self._ctx.store.view.services.by("rollout", "pulling")):
            yield _key(row), partial(self._run_job, row)

    async def _run_job(self, service: Service) -> None:
        node_ids = service.rollout.image_pull.node_ids

        def has_lost_node(view: View) -> bool:
            return any(node is None or is_down(node) for node in map(view.nodes.find, node_ids))

        def complete(rollout: RolloutStatus) -> None:
            rollout.image_pull.complete = True

        async def pull_on_all() -> None:
            async with TaskGroup() as group:
                group.create_task(self._check_paths(service))
                for node_id in node_ids:
                    group.create_task(self._pull(service, node_id))
            await self._record(service, complete)

        async def select_again() -> None:
            await self._ctx.store.until(has_lost_node, ("nodes",))
            await self._record(service, lambda rollout: rollout.ClearField("image_pull"))

        await wait_for_either(pull_on_all(), select_again())

    async def _pull(self, service: Service, node_id: str) -> None:
        """Return when the node has the images, or its refusal is stored. Retry other errors."""
        task = new_task(service, node_id=node_id)
        task.id = service.id
        while True:
            view = self._ctx.store.view
            rows = view.volumes.by("workload", service.spec.name)
            require_volumes(view, service, task, (row for row in rows if node_id in row.node_ids))
            request = image_assignments(task, view)
            subject = f"{service.id}/{service.spec_version}"
            try:
                await self._transfers.run_step(node_id, IMAGES, subject, request)
            except TaskRefused as error:
                await self._record_error(service, node_id, error.message)
                return
            except SwarmPyError as error:
                log.info("image_pull_retried", service=service.spec.name, reason=error.message)
            else:
                return
            await self._ctx.clock.sleep(RETRY_S)

    async def _check_paths(self, service: Service) -> None:
        """Store which nodes lack a bind source or a device. One that cannot tell is not stored."""
        if not (paths := required_paths(service)):
            return
        rows = filter(
            None, map(self._ctx.store.view.nodes.find, service.rollout.image_pull.node_ids)
        )
        nodes = {node.id: node for node in rows if not runs_host_processes(node)}
        found = await self._storage.inspect_paths(list(nodes.values()), sorted(paths))
        missing = {
            key: f"{paths[path]} does not exist on {node_name(nodes[key], key)}"
            for key, states in found.items()
            for path in paths
            if states.get(path) == PATH_STATE_MISSING and path != TIMEZONE_PATH
        }
        if missing:
            await self._record(service, lambda one: one.image_pull.missing_paths.update(missing))

    async def _record_error(self, service: Service, node_id: str, reason: str) -> None:
        name = node_name(self._ctx.store.view.nodes.find(node_id), node_id)
        errors = {node_id: f"{name}: {reason}"}
        await self._record(service, lambda rollout: rollout.image_pull.errors.update(errors))

    async def _record(self, service: Service, change: Callable[[RolloutStatus], None]) -> None:
        """Change the stored rollout, unless it has left this pull."""

        def decide(tx: Transaction) -> None:
            row = tx.view.services.find(service.id)
            if row is not None and is_pulling(row) and _key(row) == _key(service):
                with tx.services.edit(row.id) as edited:
                    change(edited.rollout)

        while True:
            with suppress(SwarmPyError):
                await self._ctx.write(decide)
                return
            await self._ctx.clock.sleep(RETRY_S)


def _key(service: Service) -> JobKey:
    pull = service.rollout.image_pull
    return (service.id, service.spec_version, pull.started_at_ms, *pull.node_ids)
