"""Listens on the loopback ports of this node's tasks."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.core.network.loopback import REMOTE_ENGINE, ROOTLESS_ENGINE, conflict_with, grants
from swarmpy.core.network.reserved_ports import ENGINE_CONFLICT, INGRESS_CONFLICT, OTHER_CONFLICT
from swarmpy.core.network.routing import Listener, RoutingTable
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import DataPlane, Runtime
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import ClosedPort, Network, Task


class LoopbackPorts:
    """Runs a proxy for the ports, from the first one on."""

    def __init__(
        self,
        create_proxy: Callable[[], DataPlane],
        runtime: Runtime,
        networks: Mapping[str, Network],
        time: SwarmTime,
    ) -> None:
        """`networks` are those of the node's tasks, by id, kept up to date by the worker."""
        self._create_proxy = create_proxy
        self._runtime = runtime
        self._networks = networks
        self._time = time
        self._proxy: DataPlane | None = None
        self._engine_conflict: str | None = None
        """Why the containers are unreachable; "" if they are reachable, and None until known."""
        self._tasks: Sequence[Task] = ()
        self._owners: Mapping[Listener, str] = {}
        self._refused: list[ClosedPort] = []
        self.closed: Sequence[ClosedPort] = ()
        """The ports that are not open for the service that asks for them."""

    @property
    def is_idle(self) -> bool:
        """Whether no port is wanted, open or reported as closed."""
        return not (self._tasks or self._owners or self.closed)

    def set_tasks(self, tasks: Sequence[Task]) -> bool:
        """Set the tasks of this node. Return whether the ports may have changed."""
        self._tasks = tasks if any(task.loopback_ports for task in tasks) else ()
        return not self.is_idle

    async def table(
        self,
        ingress: Mapping[Listener, str],
        mesh: Mapping[Listener, str],
        is_held: Callable[[str], bool],
    ) -> RoutingTable:
        """Return the ports to open.

        `ingress` and `mesh` have the ports that those use, each with the reason to report.
        `is_held` takes a service id.
        """
        if self._tasks and self._engine_conflict is None:
            with suppress(SwarmPyError, OSError):
                self._engine_conflict = await self._inspect_engine()
        tasks = [task for task in self._tasks if not self._is_on_host_network(task)]
        used = {**ingress, **mesh}
        answers = grants(
            tasks,
            lambda one: self._engine_conflict or conflict_with(one, used),
            self._time.now_ms(),
        )
        granted = [one for one in answers if not one.conflict]
        self._owners = {one.listener: one.service_id for one in granted}
        self._refused = [
            _closed(
                one.listener,
                one.service_id,
                one.conflict,
                self._refusal_code(one.listener, ingress),
            )
            for one in answers
            if one.conflict
        ]
        held = (one.listener for one in granted if not one.endpoints and is_held(one.service_id))
        return RoutingTable({one.listener: one.endpoints for one in granted}, held=frozenset(held))

    async def install(
        self,
        table: RoutingTable,
        withheld: Mapping[tuple[str, int], str],
        conflict_on: Callable[[str, int], str],
    ) -> Mapping[tuple[str, int], str]:
        """Open the ports, and return why any failed.

        `table` is the last result of `table`, without the `withheld` ports.
        """
        if self._proxy is None and table.endpoints:
            self._proxy = self._create_proxy()
            await self._proxy.start()
        errors = {} if self._proxy is None else await self._proxy.install(table)
        failed = [
            _closed(listener, service_id, reason, conflict_on(listener.protocol, listener.port))
            for listener, service_id in self._owners.items()
            if (reason := _reason(listener, errors if listener in table.endpoints else withheld))
        ]
        unique = {one.SerializeToString(): one for one in (*self._refused, *failed)}
        self.closed = list(unique.values())  # a port may be on several addresses
        return errors

    async def draining(self) -> Iterable[TaskTraffic]:
        return () if self._proxy is None else await self._proxy.draining()

    async def close(self) -> None:
        if self._proxy is not None:
            await self._proxy.close()

    def _refusal_code(self, listener: Listener, ingress: Mapping[Listener, str]) -> str:
        if self._engine_conflict:
            return ENGINE_CONFLICT
        return INGRESS_CONFLICT if conflict_with(listener, ingress) else OTHER_CONFLICT

    async def _inspect_engine(self) -> str:
        if await self._runtime.disk() is None:
            return REMOTE_ENGINE
        return ROOTLESS_ENGINE if (await self._runtime.describe()).rootless_engine else ""

    def _is_on_host_network(self, task: Task) -> bool:
        """Such a task listens on the node itself, and Docker ignores its ports too."""
        networks = (self._networks.get(one.network_id) for one in task.addresses)
        return any(one is not None and one.spec.driver == "host" for one in networks)


def _reason(listener: Listener, reasons: Mapping[tuple[str, int], str]) -> str:
    return reasons.get((listener.protocol, listener.port), "")


def _closed(listener: Listener, service_id: str, reason: str, conflict: str) -> ClosedPort:
    return ClosedPort(
        protocol=PROTOCOLS[listener.protocol],
        port=listener.port,
        reason=reason,
        conflict=conflict,
        service_id=service_id,
    )
