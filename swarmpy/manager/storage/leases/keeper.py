"""Watches the leases: begins automatic failovers, and stores why there can be none."""

import math
from contextlib import suppress
from functools import partial
from typing import Final

import structlog

from swarmpy.core.model.actions import Action
from swarmpy.core.model.events import node_name, volume_event
from swarmpy.core.model.node import is_down, is_schedulable
from swarmpy.core.model.standby import fails_over_automatically
from swarmpy.core.storage.leases import terms as rules
from swarmpy.core.storage.leases.decision import (
    failover_obstacle,
    handover_obstacle,
    has_ended,
    is_engine_overdue,
    is_overdue,
    stop_obstacle,
)
from swarmpy.core.storage.leases.terms import Obstacle, concerns_leases
from swarmpy.core.storage.volumes.failover import begin_failover, plan_unplanned
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.storage.leases.renewals import Renewals, obstacle_of, store_lease
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.pb.dispatcher_pb2 import ManagerMessage
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import VolumeLease
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

CHECK_S: Final = 1.0
URGENT_CHECK_S: Final = 0.25
"""The interval around the end of a lease, for at most URGENT_S before and after it."""
URGENT_S: Final = 2.0
PLAN_CHECK_S: Final = 10.0
"""How often a failover is planned in advance, to report what would prevent it."""
RETRY_S: Final = 60.0
"""The time between two automatic failovers of one lease, if the first did not complete."""


class LeaseKeeper:
    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry, renewals: Renewals) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._renewals = renewals
        self._began_s: dict[str, float] = {}
        """By lease id: when this leader began a failover, within the last RETRY_S."""
        self._plan_obstacles: dict[tuple[str, bool], Obstacle | None] = {}
        """By volume id, and whether its standby node accepted new tasks."""
        self._planned_s = -math.inf

    async def run(self) -> None:
        ctx = self._ctx
        while True:
            if ctx.clock.monotonic() - self._planned_s >= PLAN_CHECK_S:
                self._planned_s, self._plan_obstacles = ctx.clock.monotonic(), {}
                self._renewals.forget_others(ctx.store.view)
                since_s = self._planned_s - RETRY_S
                self._began_s = {key: at_s for key, at_s in self._began_s.items() if at_s > since_s}
            volumes = list(filter(concerns_leases, ctx.store.view.volumes))
            for volume in volumes:
                try:
                    await self._check(volume.id)
                except SwarmPyError as error:
                    log.info("lease_not_updated", volume=volume.spec.name, reason=error.message)
            await ctx.clock.sleep(URGENT_CHECK_S if any(map(self._is_urgent, volumes)) else CHECK_S)

    async def _check(self, volume_id: str) -> None:
        view = self._ctx.store.view
        if (volume := view.volumes.find(volume_id)) is None:
            return
        self._ask_nodes_to_call(view, volume)
        lease, actions = self._decide(view, volume)
        if not actions and lease == volume.standby.lease:
            return
        if await self._ctx.write(partial(self._write, volume_id)):
            log.warning("automatic_failover", volume=volume.spec.name)
            self._began_s[lease.terms.id] = self._ctx.clock.monotonic()

    def _write(self, volume_id: str, tx: Transaction) -> bool:
        """Return whether a failover has begun."""
        if (volume := tx.view.volumes.find(volume_id)) is None:
            return False
        lease, actions = self._decide(tx.view, volume)
        if lease != volume.standby.lease:
            store_lease(tx, volume_id, lease)
        apply_actions(tx, actions, self._ctx.ids, self._ctx.now_ms)
        return bool(actions)

    def _decide(self, view: View, volume: Volume) -> tuple[VolumeLease, list[Action]]:
        lease, silence = VolumeLease(), self._renewals.silence(volume)
        source = view.nodes.find(owner_id(volume))
        if rules.revoked_by(volume):
            lease.CopyFrom(volume.standby.lease)
            if has_ended(volume, silence):
                lease.ended_for = volume.move.id
            return lease, []
        if volume.standby.lease.terms.source_node_id == owner_id(volume):
            lease.CopyFrom(volume.standby.lease)
        obstacle, actions = None, list[Action]()
        if fails_over_automatically(volume) and not volume.removing and volume.node_ids:
            lease.released = volume.standby.lease.released
            if lease.released and (source is None or is_down(source)):
                obstacle = stop_obstacle(volume, view.nodes.by_id())
            elif lease.terms.id and self._is_due(view, volume):
                obstacle, actions = self._fail_over(view, volume)
            else:
                obstacle = self._foreseen_obstacle(view, volume)
        if obstacle is not None or lease.error:
            lease.error, lease.remedy = obstacle or ("", "")
        return lease, actions

    def _is_due(self, view: View, volume: Volume) -> bool:
        nodes = view.nodes.by_id()
        is_silent = is_overdue(volume, self._renewals.silence(volume), nodes)
        return is_silent or is_engine_overdue(volume, nodes, self._ctx.now_ms)

    def _obstacle(self, view: View, volume: Volume) -> Obstacle | None:
        """Return what prevents a failover that is due."""
        nodes = view.nodes.by_id()
        silence = self._renewals.silence(volume)
        if is_overdue(volume, silence, nodes):
            return failover_obstacle(volume, silence, nodes, self._ctx.now_ms)
        return handover_obstacle(volume, self._renewals.unused_s(volume), nodes, self._ctx.now_ms)

    def _fail_over(self, view: View, volume: Volume) -> tuple[Obstacle | None, list[Action]]:
        """Return the actions that begin a failover, or else why there is none."""
        ctx, nodes, terms = self._ctx, view.nodes.by_id(), volume.standby.lease.terms
        if ctx.clock.monotonic() - self._began_s.get(terms.id, -math.inf) < RETRY_S:
            error = f"{volume.move.error}; it is tried again within {RETRY_S:g} s"
            return Obstacle(error, volume.move.remedy) if volume.move.error else None, []
        silence = self._renewals.silence(volume)
        is_silent = is_overdue(volume, silence, nodes)
        if obstacle := self._obstacle(view, volume):
            is_settled = not is_silent or silence.leader_s > terms.failover_after_s + URGENT_S
            return obstacle if is_settled else None, []
        try:
            move, actions = begin_failover(
                volume, cluster_state(view, ctx.now_ms), ctx.ids.new_id()
            )
        except SwarmPyError as failure:
            return Obstacle(failure.message, failure.remedy), []
        for row in map(view.volumes.get, move.volume_ids):
            if not self._is_due(view, row) or self._obstacle(view, row):
                return None, []  # that volume reports it
        source = move.source_hostname
        if is_silent:
            message = f"{source} has not renewed its lease for {silence.leader_s:.0f} s"
        else:
            message = f"the engine of {source} does not respond; the standby has all writes"
        return None, [volume_event(volume, "AutomaticFailover", message, warning=True), *actions]

    def _foreseen_obstacle(self, view: View, volume: Volume) -> Obstacle | None:
        if obstacle := obstacle_of(view, volume):
            return obstacle
        report = self._renewals.report_of(owner_id(volume))
        for held in () if report is None else report.request.held:
            if held.volume_id == volume.id and held.error:
                name = node_name(view.nodes.find(owner_id(volume)), owner_id(volume))
                return Obstacle(f"node {name}: {held.error}", held.remedy)
        if not volume.standby.snapshot.id or volume.HasField("hold"):
            return None
        standby = view.nodes.find(volume.standby.node_id)
        key = (volume.id, standby is not None and is_schedulable(standby))
        if key not in self._plan_obstacles:
            self._plan_obstacles[key] = self._plan_obstacle(view, volume)
        return self._plan_obstacles[key]

    def _plan_obstacle(self, view: View, volume: Volume) -> Obstacle | None:
        try:
            plan = plan_unplanned(volume, cluster_state(view, self._ctx.now_ms))
        except SwarmPyError as error:
            return Obstacle(error.message, error.remedy)
        manual = [row.spec.name for row in plan.volumes if not fails_over_automatically(row)]
        if not manual:
            return None
        return Obstacle(
            f"its tasks also need volume {manual[0]!r}, which does not fail over automatically",
            "set failover: auto for that volume too",
        )

    def _is_urgent(self, volume: Volume) -> bool:
        terms = volume.standby.lease.terms
        remaining_s = terms.failover_after_s - self._renewals.silence(volume).leader_s
        return bool(terms.id) and (abs(remaining_s) < URGENT_S or bool(rules.revoked_by(volume)))

    def _ask_nodes_to_call(self, view: View, volume: Volume) -> None:
        """A node that has a lease calls by itself, but only every few seconds."""
        terms, silence = volume.standby.lease.terms, self._renewals.silence(volume)
        wanted = self._renewals.wanted_terms(view, volume)
        node_ids = []
        is_silent = terms.id and self._renewals.report_of(terms.source_node_id) is None
        is_outdated = volume.standby.lease.released or not rules.has_terms(volume, wanted)
        if not rules.revoked_by(volume) and (is_silent or is_outdated):
            node_ids.append(owner_id(volume))
        is_due = silence.leader_s > terms.failover_after_s - URGENT_S or rules.revoked_by(volume)
        if terms.id and (silence.standby is None or is_due):
            node_ids.append(terms.standby_node_id)
        for node in filter(None, map(view.nodes.find, node_ids)):
            with suppress(Unavailable):
                self._sessions.send_request(node.id, ManagerMessage(sync_leases=True))
