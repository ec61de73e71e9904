"""Renews the leases of other nodes as their standby, also while there is no leader."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.interfaces import Clock
from swarmpy.pb.leases_pb2 import LeaseRenewal, WitnessedLease


class Witness:
    def __init__(self, clock: Clock) -> None:
        self.leases: dict[str, WitnessedLease] = {}
        """By lease id, as the leader last listed them."""
        self._clock = clock
        self._renewed_s: dict[str, float] = {}

    def replace(self, leases: Iterable[WitnessedLease]) -> None:
        """An earlier daemon may have renewed a lease until now, so its silence begins here."""
        self.leases = {lease.terms.id: lease for lease in leases}
        now_s = self._clock.monotonic()
        self._renewed_s = {key: self._renewed_s.get(key, now_s) for key in self.leases}

    def renew(self, node_id: str, request: LeaseRenewal) -> LeaseRenewal:
        """Implements `RenewalHandler`."""
        response = LeaseRenewal()
        for lease in filter(None, map(self.leases.get, request.lease_ids)):
            if lease.terms.source_node_id == node_id and not lease.revoked_by:
                self._renewed_s[lease.terms.id] = self._clock.monotonic()
                response.lease_ids.append(lease.terms.id)
        return response

    def report(self, stored: Iterable[WitnessedLease]) -> list[WitnessedLease]:
        """A revocation is reported only if it is in `stored`, and so outlasts a crash."""
        durable, now_s = list(stored), self._clock.monotonic()
        return [
            WitnessedLease(
                terms=lease.terms,
                revoked_by=lease.revoked_by if lease in durable else "",
                silent_s=now_s - self._renewed_s[key],
            )
            for key, lease in self.leases.items()
        ]
