"""Collects the conditions that keep a node from being ready, and logs them."""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

import structlog

from swarmpy.agent.agent import Agent
from swarmpy.agent.session import SessionState
from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.cluster.dashboard import port_of
from swarmpy.daemon.diagnostics.conditions import Reason, condition, from_fault
from swarmpy.daemon.diagnostics.held_tasks import held_conditions
from swarmpy.errors import SwarmPyError, lost_managers_hint
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dashboard_pb2 import DashboardSettings
from swarmpy.pb.local_pb2 import (
    GetStatusResponse,
    NodeCondition,
)

log = structlog.get_logger()

CHECK_S = 10.0
"""It delays only the log. `get` collects the conditions again."""
ENGINE_TIMEOUT_S = 12.0
WARN_AFTER_S = 60.0
"""A condition that may clear by itself is logged once it has lasted this long."""
WARN_EVERY_S = 300.0

Source = Callable[[], Iterable[NodeCondition]]


class NodeStatus:
    """Queries the node's components on demand, so a resolved condition is never reported."""

    def __init__(self, clock: Clock, sources: Iterable[Source]) -> None:
        """`sources` are the local causes; the agent's session is checked after them."""
        self._clock = clock
        self._sources = list(sources)
        self._session: SessionState | None = None
        self._runtime: Runtime | None = None
        self.agent: Agent | None = None
        """Set while the agent runs."""
        self.override_recovery: Callable[[], None] | None = None
        """Set once a recovery has stopped the node."""
        self._dashboard: Callable[[], DashboardSettings] | None = None
        self._warn_at_s: dict[str, float] = {}
        """By reason, for the conditions that were present at the last check."""
        self._warned: set[str] = set()

    @contextmanager
    def including(self, source: Source) -> Iterator[None]:
        """Report the conditions of a component for as long as it runs."""
        self._sources.append(source)
        try:
            yield
        finally:
            self._sources.remove(source)

    @contextmanager
    def including_dashboard(self, settings: Callable[[], DashboardSettings]) -> Iterator[None]:
        """Report a manager's dashboard port, which `doctor` needs even without a leader."""
        self._dashboard = settings
        try:
            yield
        finally:
            self._dashboard = None

    def watch_agent(self, session: SessionState, runtime: Runtime) -> None:
        self._session, self._runtime = session, runtime

    @property
    def has_leader(self) -> bool:
        """Whether the agent has a session."""
        return self._session is not None and self._session.is_connected

    def forget_agent(self) -> None:
        """Stop querying the runtime, which is about to be closed."""
        self._session = self._runtime = self.agent = None

    async def get(self) -> GetStatusResponse:
        """Return the node's readiness. Takes a few seconds if the engine hangs."""
        engine = await self._engine()
        found = self._collect(engine)
        status = GetStatusResponse(ready=not found, conditions=found)
        if self._dashboard is not None and (dashboard := self._dashboard()).enabled:
            status.dashboard_port = port_of(dashboard)
            status.dashboard_has_host = bool(dashboard.host)
        return status

    async def run(self) -> None:
        """Log conditions until cancelled."""
        while True:
            # The agent logs an unavailable engine itself; check it only when it may be the cause.
            self._log(self._collect([] if self.has_leader else await self._engine()))
            await next_tick(self._clock, CHECK_S)

    def _collect(self, engine: list[NodeCondition]) -> list[NodeCondition]:
        found = [item for source in self._sources for item in source()] + engine
        if self._session is None:
            return found or [condition(Reason.STARTING, "the daemon is starting")]
        # A local cause explains a missing session better than a hint at the network does.
        session = session_conditions(self._session)
        found += [item for item in session if item.needs_operator or not found]
        if self.agent is None:
            return found
        # Of the faults that the agent reports to the leader, those with a `Reason` are conditions.
        reasons = set(Reason).difference(item.reason for item in found)
        faults = (fault for source in self.agent.fault_sources for fault in source())
        causes = [from_fault(fault) for fault in faults if fault.reason in reasons]
        return [*causes, *found, *self.held_tasks()]

    def held_tasks(self) -> Iterator[NodeCondition]:
        if self.agent is not None and (held := self.agent.held_tasks()):
            yield from held_conditions(held, self.agent.directory.parent)

    async def _engine(self) -> list[NodeCondition]:
        try:
            if self._runtime is not None:
                async with asyncio.timeout(ENGINE_TIMEOUT_S):
                    await self._runtime.check()
        except TimeoutError:  # a new daemon's first connection to a frozen engine takes longer
            message = "the Docker Engine does not respond"
            return [condition(Reason.ENGINE_UNAVAILABLE, message, "systemctl restart docker")]
        except SwarmPyError as error:
            return [condition(Reason.ENGINE_UNAVAILABLE, error.message, error.remedy)]
        return []

    def _log(self, conditions: list[NodeCondition]) -> None:
        now_s = self._clock.monotonic()
        present = {item.reason for item in conditions}
        for reason in self._warn_at_s.keys() - present:
            del self._warn_at_s[reason]
            if reason in self._warned:
                self._warned.remove(reason)
                log.info("node_condition_cleared", reason=reason)
        for item in conditions:
            warn_at_s = self._warn_at_s.setdefault(item.reason, now_s + WARN_AFTER_S)
            if now_s >= warn_at_s or (item.needs_operator and item.reason not in self._warned):
                self._warn_at_s[item.reason] = now_s + WARN_EVERY_S
                self._warned.add(item.reason)
                log.warning(
                    "node_not_ready", reason=item.reason, message=item.message, remedy=item.remedy
                )


def session_conditions(session: SessionState) -> Iterator[NodeCondition]:
    """Yield why the agent has no session, if it has none."""
    if session.is_connected:
        return
    if (refusal := session.refusal) is not None:
        yield condition(
            Reason.SESSION_REFUSED, refusal.message, refusal.remedy, needs_operator=True
        )
    elif session.has_no_leader:
        yield condition(
            Reason.NO_LEADER,
            "the managers have no leader",
            "start a majority of the managers, and unlock them if autolock is on; "
            + lost_managers_hint(on_manager=None),
        )
    else:
        tried = f" (tried {', '.join(sorted(session.failures))})" if session.failures else ""
        yield condition(
            Reason.MANAGER_UNREACHABLE,
            f"the leader has not responded{tried}",
            "start the managers and check that their API port is reachable; if their addresses "
            "have changed: swarmpy start --manager ADDRESS; "
            + lost_managers_hint(on_manager=False),
        )
