"""Answers the nodes' calls about leases, and remembers when each lease was last renewed."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.standby import fails_over_automatically
from swarmpy.core.model.task import is_terminated
from swarmpy.core.storage.leases import terms as rules
from swarmpy.core.storage.leases.decision import Silence
from swarmpy.core.storage.leases.terms import concerns_leases
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import Conflict, StorageFull
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.leases_pb2 import SyncLeasesRequest, SyncLeasesResponse
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import LeaseTerms, VolumeLease
from swarmpy.rpc.address import join_address
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

REPORT_VALID_S: Final = 2 * rules.RENEWAL_MAX_S


@dataclass(frozen=True, slots=True)
class Report:
    request: SyncLeasesRequest
    at_s: float


def obstacle_of(view: View, volume: Volume) -> rules.Obstacle | None:
    """Return why a volume cannot have a lease."""
    found = (
        rules.network_obstacle(task.service_name, task.spec, lambda n: view.networks.by("name", n))
        for task in view.tasks.by("node_id", owner_id(volume))
        if volume.id in task.volumes.values() and not is_terminated(task)
    )
    return rules.lease_obstacle(volume, view.nodes.by_id(), [one for one in found if one])


def store_lease(tx: Transaction, volume_id: str, lease: VolumeLease) -> None:
    with tx.volumes.edit(volume_id) as volume:
        volume.standby.lease.CopyFrom(lease)
        if not lease.ByteSize():
            volume.standby.ClearField("lease")
        if not volume.standby.ByteSize():
            volume.ClearField("standby")


class Renewals:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._renewed_s: dict[str, float] = {}
        """By lease id. An earlier leader may have renewed a lease until this one first saw it."""
        self._reports: dict[str, Report] = {}
        """By node id."""

    def report_of(self, node_id: str) -> Report | None:
        """Return the node's last report, if it is recent."""
        report = self._reports.get(node_id)
        is_recent = report and self._ctx.clock.monotonic() - report.at_s < REPORT_VALID_S
        return report if is_recent else None

    def silence(self, volume: Volume) -> Silence:
        terms, now_s = volume.standby.lease.terms, self._ctx.clock.monotonic()
        report = self.report_of(terms.standby_node_id)
        witnessed = () if report is None else report.request.witnessed
        return Silence(
            now_s - self._renewed_s.setdefault(terms.id, now_s),
            next((one for one in witnessed if one.terms.id == terms.id), None),
        )

    def unused_s(self, volume: Volume) -> float:
        """Return how long the source has had no writer of the volume; 0 if that is not known."""
        report = self.report_of(owner_id(volume))
        if report is None:
            return 0
        for held in report.request.held:
            if held.lease_id == volume.standby.lease.terms.id and held.unused_s:
                return held.unused_s + self._ctx.clock.monotonic() - report.at_s
        return 0

    def wanted_terms(self, view: View, volume: Volume) -> LeaseTerms | None:
        """A standby that has announced its stop could not renew a lease."""
        report = self.report_of(volume.standby.node_id)
        if report is not None and report.request.stop.stops_renewing:
            return None
        address = source.status.address if (source := view.nodes.find(owner_id(volume))) else ""
        return rules.wanted_terms(volume, obstacle_of(view, volume), address)

    def forget_others(self, view: View) -> None:
        """Forget the leases and nodes that are no longer stored."""
        ids = {volume.standby.lease.terms.id for volume in view.volumes}
        self._renewed_s = {key: at_s for key, at_s in self._renewed_s.items() if key in ids}
        self._reports = {key: one for key, one in self._reports.items() if view.nodes.find(key)}

    async def record(self, node_id: str, request: SyncLeasesRequest) -> None:
        """Remember a node's report, and store the leases that it changes."""
        self._reports[node_id] = Report(request, self._ctx.clock.monotonic())

        def decide(tx: Transaction) -> None:
            for volume, lease in self._changes(tx.view, node_id, request):
                store_lease(tx, volume.id, lease)

        if any(self._changes(self._ctx.store.view, node_id, request)):
            with suppress(Conflict, StorageFull):  # the stored lease is renewed anyway
                await self._ctx.write(decide)

    def respond(self, view: View, node_id: str, request: SyncLeasesRequest) -> SyncLeasesResponse:
        """Renew a node's leases. `view` must follow a read barrier that began after the request."""
        response, node = SyncLeasesResponse(), view.nodes.get(node_id)
        response.is_engine_silent = bool(node.status.engine_silence)
        for volume in view.volumes:
            terms, revoked_by = volume.standby.lease.terms, rules.revoked_by(volume)
            if not terms.id or terms.source_node_id != owner_id(volume):
                continue
            if terms.standby_node_id == node_id:
                response.witnessed.add(terms=terms, revoked_by=revoked_by)
            elif terms.source_node_id == node_id and not revoked_by:
                if rules.is_held_elsewhere(volume, node):
                    continue
                self._renewed_s[terms.id] = self._ctx.clock.monotonic()
                grant = response.grants.add(volume_id=volume.id, terms=terms)
                if standby := view.nodes.find(terms.standby_node_id):
                    port = rules.transfer_port(standby)
                    grant.standby_address = join_address(standby.status.address, port)
        for held in request.held:
            row = view.volumes.find(held.volume_id)
            if row is None or owner_id(row) != node_id:
                response.lost_volume_ids.append(held.volume_id)
            elif row.standby.lease.terms.source_node_id != node_id and not rules.revoked_by(row):
                response.released_volume_ids.append(held.volume_id)
        return response

    def _changes(
        self, view: View, node_id: str, request: SyncLeasesRequest
    ) -> Iterator[tuple[Volume, VolumeLease]]:
        held, node = {one.volume_id: one for one in request.held}, view.nodes.get(node_id)
        for volume in view.volumes.by("node_id", node_id):
            if fails_over_automatically(volume) and rules.is_held_elsewhere(volume, node):
                continue
            if concerns_leases(volume) and owner_id(volume) == node_id:
                wanted = self.wanted_terms(view, volume)
                lease = (
                    rules.after_release(volume)
                    if request.stop.releases
                    else rules.after_report(
                        volume, wanted, held.get(volume.id), self._ctx.ids.new_id
                    )
                )
                if lease != volume.standby.lease:
                    yield volume, lease
