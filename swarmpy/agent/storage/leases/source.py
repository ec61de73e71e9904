"""Holds the leases of the volumes whose source this node is.

A lease is enforced only after the standby has renewed it once. If the two nodes cannot reach each
other, the volume therefore has no automatic failover, and lost quorum cannot stop its tasks.
"""

import asyncio
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import Final

import structlog

from swarmpy.agent.storage.leases.guards import Guards, Lease
from swarmpy.agent.storage.leases.parts import LeaseParts
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.storage.leases.terms import Obstacle, duration_s, renewal_interval_s
from swarmpy.errors import SwarmPyError
from swarmpy.pb.leases_pb2 import HeldLease, LeaseGrant, LeaseRenewal, SyncLeasesResponse
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

log = structlog.get_logger()

CALL_TIMEOUT_S: Final = 3.0
FIRST_RENEWAL_S: Final = 1.0
STANDBY_GRACE_S: Final = 20.0
"""How long the standby may fail to renew before that is reported."""
FENCE_RETRY_S: Final = 30.0


class Source:
    def __init__(self, parts: LeaseParts, stored: Iterable[LeaseGrant]) -> None:
        self._parts = parts
        self.leases = {grant.volume_id: self._adopted(grant) for grant in stored}
        """By volume id."""
        self.guards = Guards(parts, self.leases)
        self.is_stopping = False
        """The daemon stops or restarts: no fence is confirmed, and no new lease is enforced."""
        self._is_engine_silent = False
        self._renewed = asyncio.Event()
        self._added = asyncio.Event()
        self._enforce_due = asyncio.Event()
        self._ended: set[Lease] = set()

    async def load(self) -> None:
        """If the stored leases were lost, keep the containers guarded until the leader decides."""
        for volume_id in sorted(await self.guards.load() - self.leases.keys()):
            self.leases[volume_id] = self._adopted(LeaseGrant(volume_id=volume_id))

    async def run(self) -> None:
        async with TaskGroup() as group:
            group.create_task(self._keep_asking_standbys(), name="standby renewals")
            group.create_task(self._enforce(), name="new leases")
            while True:
                await self._renewed.wait()
                self._renewed.clear()
                await self.guards.update()
                await self.guards.find_unused(is_engine_silent=self._is_engine_silent)

    def to_store(self) -> list[LeaseGrant]:
        return [lease.grant for _, lease in sorted(self.leases.items()) if lease.is_complete]

    def fenced_ids(self) -> set[str]:
        """Return the ids of the node's volumes whose containers are killed when a lease ends."""
        return {key for key, one in self.leases.items() if one.is_enforced and not one.is_lost}

    def report(self, stored: Collection[LeaseGrant]) -> list[HeldLease]:
        """A fence is confirmed only if the next daemon will find its lease among `stored`."""
        durable = {grant.terms.id for grant in stored if not self.is_stopping}
        report = []
        for volume_id, lease in self.leases.items():
            lease_id = lease.grant.terms.id
            is_fenced = lease.is_complete and lease.fence_failure is None and lease_id in durable
            held = HeldLease(volume_id=volume_id, lease_id=lease_id, fenced=is_fenced)
            if is_fenced and lease.unused_since_s is not None:
                held.unused_s = self._parts.clock.monotonic() - lease.unused_since_s
            if failure := lease.fence_failure or lease.standby_failure:
                held.error, held.remedy = failure
            report.append(held)
        return report

    def apply(self, response: SyncLeasesResponse, asked_s: float) -> None:
        """Act on the leader's response to a request that was sent at `asked_s`."""
        self._is_engine_silent = response.is_engine_silent
        for grant in response.grants:
            lease = self.leases.get(grant.volume_id)
            if lease is None or lease.grant.terms != grant.terms:
                failure = None if lease is None else lease.fence_failure
                lease = Lease(grant, fence_failure=failure, standby_seen_s=asked_s)
                self.leases[grant.volume_id] = lease
                self._added.set()
            lease.grant, lease.is_lost = grant, False
            self._renew(lease, asked_s)
        for volume_id in response.released_volume_ids:
            self.leases.pop(volume_id, None)
        live = [task for task in self._parts.tasks() if task.status.state <= TASK_STATE_RUNNING]
        used = self.guards.volume_ids().union(*(task.volumes.values() for task in live))
        for volume_id in self.leases.keys() & response.lost_volume_ids:
            self.leases[volume_id].is_lost = True
            if volume_id not in used:
                del self.leases[volume_id]
        self._renewed.set()

    def _adopted(self, grant: LeaseGrant) -> Lease:
        now_s = self._parts.clock.monotonic()
        return Lease(
            grant, is_enforced=True, is_complete=True, has_standby=True, standby_seen_s=now_s
        )

    def _renew(self, lease: Lease, asked_s: float) -> None:
        lease.until_s = max(lease.until_s or 0.0, asked_s + duration_s(lease.grant.terms))
        self._renewed.set()

    async def ask_standbys(self) -> None:
        """Ask for one renewal of each lease."""
        leases = list(filter(self._is_own, self._renewable()))
        async with TaskGroup() as group:
            for address in dict.fromkeys(lease.grant.standby_address for lease in leases):
                of_node = [lease for lease in leases if lease.grant.standby_address == address]
                group.create_task(self._ask_standby(of_node))

    def _renewable(self) -> list[Lease]:
        return [one for one in self.leases.values() if one.grant.terms.id and not one.is_lost]

    def _is_own(self, lease: Lease) -> bool:
        """A clone finds the leases of the original on its disk."""
        address = self._parts.address()
        return bool(address) and lease.grant.terms.source_address in {"", address}

    async def _keep_asking_standbys(self) -> None:
        while True:
            self._added.clear()
            self._log_ends()
            await self.ask_standbys()
            intervals = (
                renewal_interval_s(lease.grant.terms)
                if lease.has_standby or lease.standby_failure
                else FIRST_RENEWAL_S
                for lease in self._renewable()
            )
            with suppress(TimeoutError):
                async with asyncio.timeout(min(intervals, default=None)):
                    await self._added.wait()

    async def _ask_standby(self, leases: Sequence[Lease]) -> None:
        grant, asked_s = leases[0].grant, self._parts.clock.monotonic()
        request = LeaseRenewal(
            lease_ids=[lease.grant.terms.id for lease in leases], is_stopping=self.is_stopping
        )
        response, cause = LeaseRenewal(), "it does not know the lease"
        try:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                response = await self._parts.port.renew(
                    grant.standby_address, grant.terms.standby_node_id, request
                )
        except SwarmPyError, TimeoutError:
            cause = f"there is no connection to {grant.standby_address}"
        for lease in leases:
            if lease.grant.terms.id in response.lease_ids:
                self._renew(lease, asked_s)
                lease.has_standby, lease.standby_seen_s, lease.standby_failure = True, asked_s, None
                lease.is_suspended = response.is_stopping
                self._enforce_due.set()
            elif asked_s - lease.standby_seen_s > STANDBY_GRACE_S:
                effect = "; without a leader, its tasks would stop" if lease.is_enforced else ""
                lease.standby_failure = Obstacle(
                    f"the standby does not renew the lease: {cause}{effect}",
                    "start the standby node, or open that port (docs/operations/ports.md)",
                )

    async def _enforce(self) -> None:
        """Guard the containers of new leases. A slow engine must not delay the renewals."""
        while True:
            await self._enforce_due.wait()
            self._enforce_due.clear()
            new = [one for one in self.leases.values() if one.has_standby and not one.is_complete]
            for lease in new:
                if not self.is_stopping:
                    await self._complete(lease)
            if any(lease.fence_failure for lease in new):
                await self._parts.clock.sleep(FENCE_RETRY_S)

    async def _complete(self, lease: Lease) -> None:
        lease.is_enforced, lease.fence_failure = True, None
        try:
            await self.guards.guard_existing(lease.grant.volume_id)
        except SwarmPyError as error:
            lease.fence_failure = Obstacle(error.message, error.remedy)
        lease.is_enforced = lease.is_complete = lease.fence_failure is None
        self._renewed.set()
        self._parts.sync_due.set()

    def _log_ends(self) -> None:
        now_s = self._parts.clock.monotonic()
        enforced = (lease for lease in self.leases.values() if lease.is_enforced)
        ended = {lease for lease in enforced if (lease.until_s or now_s) < now_s}
        for volume_id in sorted(lease.grant.volume_id for lease in ended - self._ended):
            log.error("lease_ended", volume=volume_id, effect="its containers are killed")
        self._ended = ended
