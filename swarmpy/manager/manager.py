"""A manager: serves the gRPC services and, while it is the leader, runs the background tasks.

leadership gained ──> LeaderState.run(): one TaskGroup for controllers, sessions and the rest
leadership lost   ──> the group is cancelled, and streams end with NotLeader
a task fails      ──> the same, and leadership is transferred to another manager
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import Any

import grpc
import structlog

from swarmpy.errors import SwarmPyError
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock, Consensus, ImageResolver, Neighbours, Transport
from swarmpy.manager.api.audit import LocalAudit
from swarmpy.manager.api.nouns import control_parts
from swarmpy.manager.auth.audit import audited, denials_recorded
from swarmpy.manager.auth.join import AtHome, JoinServer, here
from swarmpy.manager.auth.permission import require_manager
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.dispatcher.agents import Agents
from swarmpy.manager.dispatcher.membership import Membership
from swarmpy.manager.dispatcher.streams import Streams
from swarmpy.manager.forwarding import ControlGate
from swarmpy.manager.leader import LOOPS, Lead
from swarmpy.manager.server import (
    Behaviour,
    Caller,
    Context,
    Method,
    add_to_server,
    answer_on,
    methods,
    whole_stream,
)
from swarmpy.manager.settings import ManagerSettings
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb import audit_pb2, control_pb2, dispatcher_pb2
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.rpc.peer import Peer, peer_of
from swarmpy.store.store import Store
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

RETRY_FIRST_S = 1.0
RETRY_MAX_S = 30.0


class Manager:
    """Call `register` for each gRPC server of the node, then `run` in a task that the node owns."""

    def __init__(  # noqa: PLR0913  all dependencies are injected
        self,
        *,
        store: Store,
        consensus: Consensus,
        transport: Transport,
        clock: Clock,
        ids: IdSource,
        rng: random.Random,
        neighbours: Neighbours,
        settings: ManagerSettings | None = None,
        loops: tuple[type[ControlLoop], ...] = LOOPS,
        who_calls: Callable[[Context], Peer] = peer_of,
        at_home: AtHome = here,
        images: ImageResolver | None = None,
        audit: AuditLog | None = None,
    ) -> None:
        """`rng` generates join token secrets, so it must be a `random.SystemRandom` in production.
        `on_store_loop` is needed when another event loop serves the cluster port.
        """
        settings = settings or ManagerSettings()
        self._seat = Seat(store, consensus, clock, ids, rng, neighbours, settings, images, audit)
        self._transport = transport
        self._loops = loops
        self._who_calls = who_calls
        self._held: Lead | None = None
        self._shall_lead = False
        self._gate = ControlGate(self._seat, transport, self.lead, who_calls)
        self.join_server = JoinServer(self._seat, transport, at_home)

    def register(self, server: grpc.aio.Server) -> None:
        """Serve Control, Dispatcher and Audit. May be called for several servers."""
        control = control_pb2.DESCRIPTOR.services_by_name["Control"]
        parts = control_parts(self._seat, self.lead, self._transport)
        add_to_server(server, control, methods(control, parts), self._for_clients)
        dispatcher = dispatcher_pb2.DESCRIPTOR.services_by_name["Dispatcher"]
        agents: list[object] = [
            Agents(self._seat, self.lead),
            Membership(self._seat, self.lead),
            Streams(self._seat, self.lead),
        ]
        add_to_server(server, dispatcher, methods(dispatcher, agents), self._for_nodes)
        audit = audit_pb2.DESCRIPTOR.services_by_name["Audit"]
        add_to_server(server, audit, methods(audit, [LocalAudit(self._seat)]), self._for_managers)

    def record(self, entry: AuditEntry) -> None:
        """Add an entry to the audit log. May be called from any thread."""
        self._seat.record(entry)

    def lead(self) -> Lead:
        """Return the leader-only state. Raises NotLeader."""
        if self._held is None or not self._seat.leads:
            raise self._seat.not_leader()
        return self._held

    async def run(self) -> None:
        """Run the leader's tasks whenever this manager is the leader, until cancelled."""
        try:
            async with TaskGroup() as group:
                leading: asyncio.Task[None] | None = None
                try:
                    async for leadership in self._seat.consensus.watch_leadership():
                        if leadership.is_self and leading is None:
                            self._shall_lead = True
                            leading = group.create_task(self._lead(leadership.term))
                        elif not leadership.is_self and leading is not None:
                            self._shall_lead = False
                            leading.cancel()
                            await asyncio.wait([leading])
                            leading = None
                finally:
                    self._shall_lead = False
                    if leading is not None:
                        leading.cancel()
        finally:
            await self._gate.close()

    async def _lead(self, term: int) -> None:
        """Run the leader's tasks. If one fails and no other manager takes over, restart them after
        a backoff.

        A task that fails during cancellation hides the cancellation, because its TaskGroup raises
        only the failure. The loop therefore checks `_should_lead` instead.
        """
        pause_s = RETRY_FIRST_S
        while True:
            log.info("leading", node=self._seat.node_id, term=term)
            await self._lead_once()
            if not self._shall_lead:
                return
            await self._hand_over()
            await self._seat.clock.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_MAX_S)

    async def _lead_once(self) -> None:
        """Run the leader's tasks. Returns only when one of them has failed."""
        await self._seat.store.until(lambda view: len(view.clusters) > 0, ("clusters",))
        lead = Lead(self._seat, self._loops)
        self._held = lead
        try:
            await lead.run()
        except Exception:  # whatever the cause, another manager may not be affected
            if self._seat.leads:
                log.exception("leader_task_failed", node=self._seat.node_id)
        finally:
            self._held = None
            lead.end()
            log.info("leadership_ended", node=self._seat.node_id)

    async def _hand_over(self) -> None:
        try:
            await self._seat.consensus.transfer_leadership()
        except SwarmPyError as error:
            log.warning("leadership_not_handed_over", error=str(error))

    def _for_clients(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a control API method."""
        return audited(self._seat, method, self._gate.behaviour_of(method), self._who_calls)

    def _for_managers(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a unary method that each manager serves locally."""

        async def behaviour(request: bytes, context: Context) -> bytes:
            peer = self._who_calls(context)
            with denials_recorded(self._seat, method, context, peer):
                require_manager(self._seat.store.view, peer)
            response: bytes = (
                await method.answer(method.request.FromString(request))
            ).SerializeToString()
            return response

        return behaviour

    def _for_nodes(self, method: Method) -> Behaviour:
        """Return the gRPC behaviour for a dispatcher method, which only the leader serves."""

        async def behaviour(request: Any, context: Context) -> bytes | None:
            peer = self._who_calls(context)
            if method.streams_request and not method.streams_answer:
                request = whole_stream(request, context)
            with denials_recorded(self._seat, method, context, peer):
                return await answer_on(self.lead(), method, request, Caller(context).send, peer)

        return behaviour
