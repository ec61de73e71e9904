"""What a superseded node runs instead of its agent and its role.

It stops the containers and removes none, so that their anonymous volumes stay too.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

import grpc

from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.agent.tasks.stopping import by_task, stop_task
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.diagnostics.conditions import Reason, condition, from_fault
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.lifecycle.processes import stop_traffic
from swarmpy.daemon.roles.locked import STOP_GRACE_S, NotLocked, refuse_control, serve_lock
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.superseded import reports
from swarmpy.daemon.superseded.check import RecoveryCheck
from swarmpy.errors import SwarmPyError, Unavailable, WrongState
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.rpc.grpc_transport import serve_local
from swarmpy.rpc.transfer_port import TransferPort

STOP_INTERVAL_S: Final = 5.0


@dataclass(slots=True)
class StoppedNode:
    settings: Settings
    check: RecoveryCheck
    runtime: Runtime
    checkpoints: TaskCheckpoints
    port: TransferPort
    status: NodeStatus
    clock: Clock
    _stop_error: str = field(init=False, default="")

    async def run(self) -> None:
        """Return once the recovery has been overridden, here or on another old manager."""
        with self.status.including(self._conditions):
            server = await serve_local(self.settings.socket_path, self._register)
            try:
                async with TaskGroup() as group:
                    group.create_task(asyncio.to_thread(stop_traffic, self.settings.state_dir))
                    tasks = [
                        group.create_task(self._keep_tasks_stopped()),
                        group.create_task(self.port.run()),
                        group.create_task(self.check.serve(self.port)),
                    ]
                    await self.check.until_changed(has_leader=lambda: False)
                    for task in tasks:
                        task.cancel()
            finally:
                await server.stop(STOP_GRACE_S)
                await self.runtime.close()

    async def _keep_tasks_stopped(self) -> None:
        """The engine may be down at first, or complete a start that the agent had requested."""
        while True:
            try:
                await self._stop_tasks()
                self._stop_error = ""
            except (SwarmPyError, OSError) as error:
                self._stop_error = str(error)
            await self.clock.sleep(STOP_INTERVAL_S)

    async def _stop_tasks(self) -> None:
        running = by_task([one for one in await self.runtime.containers() if one.running])
        if not running:
            return
        specs = {task.id: task.spec for task in self.checkpoints.load()}
        host = self.settings.bind_address
        stops = (
            stop_task(self.runtime, self.clock, host, containers, specs.get(task_id))
            for task_id, containers in running.items()
        )
        for error in await asyncio.gather(*stops, return_exceptions=True):
            if error is not None:
                raise error

    def _conditions(self) -> Iterator[NodeCondition]:
        if self.check.stopped_by is None:
            return
        yield from_fault(reports.superseded(self.check.stopped_by, self.settings))
        if self._stop_error:
            message = f"containers may still run: {self._stop_error}"
            yield condition(Reason.ENGINE_UNAVAILABLE, message, "systemctl restart docker")

    def _register(self, server: grpc.aio.Server) -> None:
        refuse_control(server, self._refusal)
        serve_lock(server, NotLocked(), self.status)

    def _refusal(self) -> SwarmPyError:
        if self.check.stopped_by is None:
            return Unavailable("the daemon is starting again")
        fault = reports.superseded(self.check.stopped_by, self.settings)
        return WrongState(fault.cause, remedy=fault.remedy)
