"""Builds the node description that the agent sends to the managers."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

import structlog

from swarmpy import __version__
from swarmpy.core.cluster.capabilities import CAPABILITIES
from swarmpy.core.cluster.memory import default_reserve_bytes
from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.errors import EngineUnavailable
from swarmpy.interfaces import Clock, Overlay, Runtime
from swarmpy.pb.objects_pb2 import NodeDescription, NodeFault, NodeListener

log = structlog.get_logger()

RETRY_S = 2.0
REFRESH_S = 30.0
"""How often the engine's description is checked for changes."""


class NodeDescriber:
    """Queries the engine for the node description.

    Until the engine has responded once, the node opens no session and so receives no tasks.
    """

    def __init__(  # noqa: PLR0913
        self,
        runtime: Runtime,
        clock: Clock,
        hostname: str,
        generic: Mapping[str, int],
        overlay: Overlay,
        *,
        ingress_ports: Sequence[int] = (),
        listeners: Sequence[NodeListener] = (),
        metrics_address: str = "",
        reserved_memory_bytes: int | None = 0,
        missing_addresses: Callable[[], Sequence[str]] = tuple,
        can_use_addresses: Callable[[], bool] = bool,
        fence_error: Callable[[], str] = str,
        answers_probes: Callable[[], bool] = bool,
        policy_fault: Callable[[], NodeFault | None] = lambda: None,
    ) -> None:
        """A non-empty `hostname` overrides the engine's. `generic` holds the counts of resources
        that the engine does not report. `reserved_memory_bytes` is None for the default.
        """
        self._runtime = runtime
        self._clock = clock
        self._hostname = hostname
        self._generic = generic
        self._overlay = overlay
        self._ingress_ports = ingress_ports
        self._listeners = listeners
        self._metrics_address = metrics_address
        self._reserved_memory_bytes = reserved_memory_bytes
        self._missing_addresses = missing_addresses
        self._can_use_addresses = can_use_addresses
        self._fence_error = fence_error
        self._answers_probes = answers_probes
        self._policy_fault = policy_fault
        self._current: NodeDescription | None = None

    async def first(self) -> NodeDescription:
        """Return the description, waiting indefinitely for the engine's first response."""
        last_error = ""
        while self._current is None:
            try:
                return await self.query()
            except EngineUnavailable as error:
                if error.message != last_error:
                    last_error = error.message
                    log.warning("engine_unavailable", error=last_error, remedy=error.remedy)
                await self._clock.sleep(RETRY_S)
        if list(self._current.missing_addresses) != list(self._missing_addresses()):
            with suppress(EngineUnavailable):  # the leader identifies clones by these addresses
                return await self.query()
        return self._current

    async def changed(self) -> NodeDescription:
        """Wait until the description differs from the last one returned, and return it."""
        while True:
            awaits_address = self._current is not None and self._current.missing_addresses
            await self._clock.sleep(RETRY_S if awaits_address else REFRESH_S)
            before = self._current
            try:
                now = await self.query()
            except EngineUnavailable:
                continue
            if now != before:
                return now

    async def query(self) -> NodeDescription:
        """Return the current description. Raises EngineUnavailable."""
        description = NodeDescription()
        description.CopyFrom(await self._runtime.describe())
        if self._hostname:
            description.hostname = self._hostname
        description.resources.generic.update(self._generic)
        if (reserved_bytes := self._reserved_memory_bytes) is None:
            reserved_bytes = default_reserve_bytes(description.resources.memory_bytes)
        if reserved_bytes:
            description.system_reserved.memory_bytes = reserved_bytes
        description.swarmpy_version = __version__
        description.protocols.extend(to_wire(SUPPORTED))
        description.capabilities.extend(sorted(CAPABILITIES))
        description.no_overlay = self._overlay.unable
        description.fence_error = self._fence_error()
        description.answers_probes = self._answers_probes()
        if fault := self._policy_fault():
            description.policy_obstacle = fault.cause
        description.encryption = self._overlay.encryption
        description.has_ingress = bool(self._ingress_ports)
        description.ingress_ports.extend(self._ingress_ports)
        description.listeners.extend(self._listeners)
        description.metrics_address = self._metrics_address
        description.missing_addresses.extend(self._missing_addresses())
        if description.missing_addresses:
            description.has_placeholders = self._can_use_addresses()
        description.subnets.extend(await self._overlay.subnets())
        self._current = description
        return description
