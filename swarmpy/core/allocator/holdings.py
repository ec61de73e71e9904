"""The ports and addresses that services and load balancers hold, updated incrementally.

This is derived state. Without it, every allocation would read every service in the swarm.
"""

from collections.abc import Iterable

from swarmpy.core.allocator.addresses import to_int
from swarmpy.core.allocator.ports import PortHolders, holders_of
from swarmpy.pb.objects_pb2 import LoadBalancer, Service

type Owner = Service | LoadBalancer


class Holdings:
    """Published ports, VIPs and static task addresses."""

    def __init__(self, owners: Iterable[Owner]) -> None:
        self._ports: PortHolders = {}
        self._vips: dict[str, dict[str, int]] = {}
        """Network id -> owner id -> the address as an integer."""
        self._static: dict[str, list[str]] = {}
        """Service id -> the addresses that its spec requests, in any network."""
        for owner in owners:
            self.apply_change(None, owner)

    def ports(self) -> PortHolders:
        """Return a copy of the port holders. Its lists are shared and must not be modified."""
        return dict(self._ports)

    def vips(self, network_id: str) -> Iterable[int]:
        return self._vips.get(network_id, {}).values()

    def static_addresses(self) -> list[str]:
        return [address for addresses in self._static.values() for address in addresses]

    def apply_change(self, old: Owner | None, new: Owner | None) -> None:
        """Apply one change. Changes must arrive in order."""
        if old is not None:
            self._remove(old)
        if new is not None:
            self._add(new)

    def _add(self, owner: Owner) -> None:
        for key, holders in _ports_of(owner).items():
            self._ports[key] = [*self._ports.get(key, ()), *holders]
        for vip in owner.virtual_addresses:
            self._vips.setdefault(vip.network_id, {})[owner.id] = to_int(vip.address)
        attached = owner.spec.task.networks if isinstance(owner, Service) else ()
        if addresses := [attachment.address for attachment in attached if attachment.address]:
            self._static[owner.id] = addresses

    def _remove(self, owner: Owner) -> None:
        for key in _ports_of(owner):
            if others := [holder for holder in self._ports.pop(key) if holder.owner_id != owner.id]:
                self._ports[key] = others
        for vip in owner.virtual_addresses:
            addresses = self._vips.get(vip.network_id, {})
            addresses.pop(owner.id, None)
            if not addresses:
                self._vips.pop(vip.network_id, None)
        self._static.pop(owner.id, None)


def _ports_of(owner: Owner) -> PortHolders:
    return holders_of([owner]) if isinstance(owner, Service) else holders_of([], [owner])
