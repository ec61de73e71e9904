"""Resets this node's connections to each lost task, once its routes lead to the replacement."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from copy import deepcopy
from typing import Final

import structlog

from swarmpy.agent.network.endpoint_merger import EndpointMerger
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.concurrency.pacing import pause_after_s
from swarmpy.core.model.diff import changed_keys
from swarmpy.core.network.lost_tasks import destinations_in_use, resets_for
from swarmpy.interfaces import Clock
from swarmpy.interfaces.dataplane import ConnectionResetter
from swarmpy.pb.dispatcher_pb2 import LostTask, ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network, Task

log = structlog.get_logger()

GRACE_S: Final = 3.0
"""The time for requests in flight, if only the daemon of the task's node may have failed."""
PAUSE_S, PAUSE_MAX_S = 1.0, 10.0
"""The bounds of the time between two searches for connections."""
ATTEMPTS: Final = 3


class LostTaskResets:
    """Handles a lost task once for as long as the leader lists it."""

    def __init__(
        self,
        reset: ConnectionResetter,
        merger: EndpointMerger,
        networks: Mapping[str, Network],
        local_tasks: Callable[[], Iterable[Task]],
        clock: Clock,
        time: SwarmTime,
    ) -> None:
        self._reset = reset
        self._merger = merger
        self._networks = networks
        self._local_tasks = local_tasks
        self._clock = clock
        self._time = time
        self._services: Mapping[str, ServiceEndpoints] | None = None
        self._handled: set[str] = set()
        self._from_before_start: set[str] = set()
        """The lost tasks of the first routes, which may be old and are not corrected by gossip."""
        self._hosts: dict[str, str] = {}
        """Node addresses by id. The leader does not know that of a removed node."""
        self._changed = asyncio.Event()

    def set_services(self, services: Mapping[str, ServiceEndpoints]) -> None:
        """Set the endpoints that have been installed."""
        before, self._services = self._services, services
        self._hosts.update(self._merger.hosts)
        if before is None:
            self._from_before_start = set(self._lost())
        changed = filter(None, map(services.get, changed_keys(before or {}, services)))
        if any(one.task_id not in self._handled for row in changed for one in row.lost_tasks):
            self._changed.set()

    async def run(self) -> None:
        """Reset connections until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            lost = self._lost()
            new, self._handled = lost.keys() - self._handled, set(lost)
            if not all(lost[task_id].has_ended for task_id in new):
                await self._clock.sleep(GRACE_S)
            for _ in range(ATTEMPTS):
                began_s = self._clock.monotonic()
                is_done = await self._reset_connections(new)
                pass_s = self._clock.monotonic() - began_s
                await self._clock.sleep(pause_after_s(pass_s, PAUSE_S, PAUSE_MAX_S))
                if is_done:
                    break

    def _lost(self) -> dict[str, LostTask]:
        services = (self._services or {}).values()
        return {one.task_id: one for service in services for one in service.lost_tasks}

    async def _reset_connections(self, task_ids: set[str]) -> bool:
        """Return False after an error. A task whose node has returned meanwhile is left alone."""
        lost = self._lost()
        self._handled.intersection_update(lost)
        due = [deepcopy(lost[task_id]) for task_id in sorted(task_ids.intersection(lost))]
        for task in due:
            task.host = task.host or self._hosts.get(task.node_id, "")
            task.may_run &= task.task_id not in self._from_before_start
        services, gossiped = (self._services or {}).values(), self._merger.gossiped()
        in_use = destinations_in_use(services, gossiped, self._local_tasks(), lost)
        resets = resets_for(due, self._networks, in_use, self._time.now_ms())
        try:
            if resets and (count := await self._reset(resets)):
                log.info("connections_reset", tasks=sorted(task_ids), connections=count)
        except OSError as error:
            log.warning("connections_not_reset", tasks=sorted(task_ids), error=str(error))
            return False
        return True
