"""The terms of a volume's lease: whether it can have one, how long it lasts, and who renews it."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.standby import failover_after_s, fails_over_automatically, has_standby_on
from swarmpy.core.network.kubernetes_service import HOST_NETWORK
from swarmpy.core.network.reserved_ports import TRANSFERS
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.leases_pb2 import HeldLease
from swarmpy.pb.objects_pb2 import Network, Node, Volume
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.standby_pb2 import LeaseTerms, VolumeLease
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.pb.volume_move_pb2 import (
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_FENCING,
)

MIN_MANAGERS: Final = 3
SLOWEST_CLOCK_RATE: Final = 0.9
"""Of the source's clock, relative to that of a node that waits for the end of its lease."""
FENCING_S: Final = 3.0
RENEWAL_MAX_S: Final = 5.0
RENEWALS_PER_LEASE: Final = 8
USE_MANUAL: Final = "set failover: manual"


class Obstacle(NamedTuple):
    """Why there can be no automatic failover."""

    error: str
    remedy: str


def duration_s(terms: LeaseTerms) -> float:
    """Return how long after the source's request a renewed lease ends."""
    return terms.failover_after_s * SLOWEST_CLOCK_RATE - FENCING_S


def renewal_interval_s(terms: LeaseTerms) -> float:
    return min(RENEWAL_MAX_S, duration_s(terms) / RENEWALS_PER_LEASE)


def concerns_leases(volume: Volume) -> bool:
    is_wanted = fails_over_automatically(volume) and bool(volume.node_ids)
    return is_wanted or volume.standby.HasField("lease")


def revoked_by(volume: Volume) -> str:
    """Return the id of the failover during which the lease must not be renewed, or ""."""
    move = volume.move
    is_revoking = move.phase in {MOVE_PHASE_FENCING, MOVE_PHASE_COMMITTING}
    return move.id if move.kind == MOVE_KIND_FAILOVER and is_revoking else ""


def transfer_port(node: Node) -> int:
    """Return the port on which a standby renews leases; 0 if it is disabled."""
    return next((one.port for one in node.description.listeners if one.purpose == TRANSFERS), 0)


def fence_error(node: Node) -> str:
    """Return why a node cannot be the source or the standby of a volume with a lease, or ""."""
    if node.description.fence_error:
        return node.description.fence_error
    return "" if transfer_port(node) else "its transfer port is disabled"


def managers_obstacle(nodes: Iterable[Node]) -> Obstacle | None:
    count = sum(node.spec.role == NODE_ROLE_MANAGER for node in nodes)
    if count >= MIN_MANAGERS:
        return None
    return Obstacle(
        f"automatic failover needs {MIN_MANAGERS} managers, so that one host can fail, and the "
        f"swarm has {count}",
        f"add managers (swarmpy node promote NODE), or {USE_MANUAL}",
    )


def nodes_obstacle(nodes: Iterable[Node]) -> Obstacle | None:
    """Return the obstacle unless two of the nodes can hold and renew a lease."""
    errors = {node.id: (node_display_name(node), fence_error(node)) for node in nodes}
    if sum(not error for _, error in errors.values()) > 1:
        return None
    causes = [f"{name}: {error}" for name, error in sorted(errors.values()) if error]
    return Obstacle(
        "automatic failover needs a source and a standby node that can fence their containers"
        f" ({'; '.join(causes[:3])})",
        f"correct that, or {USE_MANUAL}",
    )


def network_obstacle(
    service_name: str, spec: TaskSpec, networks_named: Callable[[str], Iterable[Network]]
) -> Obstacle | None:
    """The fence is in a task's own network namespace, which a task on the host network lacks."""
    names = [attachment.network for attachment in spec.networks]
    drivers = (network.spec.driver for name in names for network in networks_named(name))
    if HOST_NETWORK not in names and "host" not in drivers:
        return None
    return Obstacle(
        f"service {service_name} uses the host's network, where its tasks cannot be fenced",
        f"publish its ports instead, or {USE_MANUAL}",
    )


def lease_obstacle(
    volume: Volume, nodes: Mapping[str, Node], network_obstacles: Sequence[Obstacle]
) -> Obstacle | None:
    """Return why a volume cannot have a lease, apart from the lack of a standby node."""
    pair = [nodes[key] for key in (owner_id(volume), volume.standby.node_id) if key in nodes]
    return (
        managers_obstacle(nodes.values())
        or next(iter(network_obstacles), None)
        or (nodes_obstacle(pair) if len(pair) > 1 else None)
    )


def is_held_elsewhere(volume: Volume, source: Node) -> bool:
    """Return whether the lease is that of another host than the one that now is its source node."""
    lease, address = volume.standby.lease, source.status.address
    return bool(lease.armed_epoch) and lease.terms.source_address not in {"", address}


def wanted_terms(volume: Volume, obstacle: Obstacle | None, address: str = "") -> LeaseTerms | None:
    """Return the terms for a source at `address`, with the id of the stored ones."""
    status = volume.standby
    is_wanted = fails_over_automatically(volume) and not volume.removing and obstacle is None
    if not (is_wanted and owner_id(volume) and has_standby_on(volume, status.node_id)):
        return None
    return LeaseTerms(
        id=status.lease.terms.id,
        epoch=status.epoch,
        source_node_id=owner_id(volume),
        source_address=address,
        standby_node_id=status.node_id,
        failover_after_s=failover_after_s(volume.spec.standby),
    )


def has_terms(volume: Volume, terms: LeaseTerms | None) -> bool:
    return volume.standby.lease.terms == (LeaseTerms() if terms is None else terms)


def after_release(volume: Volume) -> VolumeLease:
    """Return the lease to store when its source gives it up for a stop or a restart."""
    return volume.standby.lease if revoked_by(volume) else VolumeLease(released=True)


def after_report(
    volume: Volume, wanted: LeaseTerms | None, held: HeldLease | None, new_id: Callable[[], str]
) -> VolumeLease:
    """Return the lease to store when its source has reported `held`."""
    stored = volume.standby.lease
    if revoked_by(volume):
        return stored
    lease = VolumeLease(error=stored.error, remedy=stored.remedy, terms=wanted)
    if wanted is None:
        return lease
    is_fenced = held is not None and held.fenced and held.lease_id == stored.terms.id
    if not has_terms(volume, wanted) or (stored.armed_epoch and not is_fenced):
        lease.terms.id = new_id()
    elif is_fenced:
        lease.armed_epoch = wanted.epoch
    return lease
