"""Renews the leases of other nodes as their standby, also while there is no leader."""

from collections.abc import Iterable

from swarmpy.interfaces import Clock
from swarmpy.pb.leases_pb2 import LeaseRenewal, WitnessedLease


class Witness:
    def __init__(self, clock: Clock) -> None:
        self.leases: dict[str, WitnessedLease] = {}
        """By lease id, as the leader last listed them."""
        self.is_closing = False
        """The daemon is about to stop, so no source may come to rely on its renewals."""
        self._clock = clock
        self._renewed_s: dict[str, float] = {}

    def replace(self, leases: Iterable[WitnessedLease]) -> None:
        """An earlier daemon may have renewed a lease until now, so its silence begins here."""
        known = self.leases
        self.leases = {x.terms.id: x for x in leases if x.terms.id in known or not self.is_closing}
        for key in self.leases.keys() & known:
            self.leases[key].suspended = known[key].suspended
        now_s = self._clock.monotonic()
        self._renewed_s = {key: self._renewed_s.get(key, now_s) for key in self.leases}

    def suspend(self) -> None:
        """Prevent automatic failovers until the next renewal: the copies are about to get old."""
        for lease in self.leases.values():
            lease.suspended = True

    def renew(self, node_id: str, request: LeaseRenewal) -> LeaseRenewal:
        """Implements `RenewalHandler`."""
        response = LeaseRenewal(is_stopping=request.is_stopping)
        for lease in filter(None, map(self.leases.get, request.lease_ids)):
            if lease.terms.source_node_id == node_id and not lease.revoked_by:
                self._renewed_s[lease.terms.id] = self._clock.monotonic()
                lease.suspended = request.is_stopping or self.is_closing
                response.lease_ids.append(lease.terms.id)
        return response

    def report(self, stored: Iterable[WitnessedLease]) -> list[WitnessedLease]:
        """A revocation is reported only if it is in `stored`, and so outlasts a crash."""
        durable, now_s = list(stored), self._clock.monotonic()
        return [
            WitnessedLease(
                terms=lease.terms,
                revoked_by=lease.revoked_by if lease in durable else "",
                # A refused manager of 0.3 can still be elected, and ignores `suspended`.
                silent_s=0 if _is_suspended(lease) else now_s - self._renewed_s[key],
                suspended=_is_suspended(lease),
            )
            for key, lease in self.leases.items()
        ]


def _is_suspended(lease: WitnessedLease) -> bool:
    """A failover that a user has asked for goes on."""
    return lease.suspended and not lease.revoked_by
