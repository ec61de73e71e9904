"""Plans which networks of a stack to create, update and remove."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from swarmpy.core.allocator.gateways import gateway_obstacle
from swarmpy.core.allocator.subnets import clashing_network, overlap_of
from swarmpy.core.model.references import task_spec
from swarmpy.core.network.host_subnets import describe_overlaps
from swarmpy.core.network.overlay import is_encrypted, is_overlay
from swarmpy.errors import AlreadyExists, InUse, StateConflict, WrongState
from swarmpy.pb.objects_pb2 import CronJob, Network, Node, Service
from swarmpy.pb.specs_pb2 import NetworkSpec

IMMUTABLE_FIELDS = ("driver", "internal", "subnet", "gateway", "mtu_bytes", "ipv6", "ipv6_subnet")
"""Fields that containers depend on, and that cannot change while the network exists."""
SUBNET_REMEDY = "choose another subnet, or omit it to have one allocated"


@dataclass(frozen=True, slots=True)
class NetworkPlan:
    create: tuple[Network, ...]
    update: tuple[tuple[str, NetworkSpec], ...]
    remove: tuple[Network, ...]
    actions: dict[str, str]
    """Name -> "created", "updated" or "unchanged"."""


def plan_networks(
    desired: Sequence[NetworkSpec],
    existing: Sequence[Network],
    nodes: Sequence[Node],
    stack_id: str,
    new_id: Callable[[], str],
    should_prune: Callable[[str], bool],
) -> NetworkPlan:
    """Return the changes to a stack's networks.

    A network that is missing from the manifest is only removed if `should_prune` accepts its name.

    Raises:
        AlreadyExists: a network outside the stack has one of the names.
        StateConflict: an immutable field would change, or subnets overlap.
        WrongState: a new network cannot have its gateway.
    """
    by_name = {network.spec.name: network for network in existing}
    create: list[Network] = []
    update: list[tuple[str, NetworkSpec]] = []
    actions: dict[str, str] = {}
    for spec in desired:
        network = by_name.get(spec.name)
        if network is None:
            reject_subnet_overlap(spec, (*existing, *create), nodes)
            reject_unusable_gateway(spec)
            create.append(Network(id=new_id(), stack_id=stack_id, spec=spec))
            actions[spec.name] = "created"
        elif network.stack_id != stack_id:
            raise AlreadyExists(
                f"network {spec.name!r} already exists outside this stack",
                remedy="rename it in the stack, or declare it external",
            )
        elif network.spec == spec:
            actions[spec.name] = "unchanged"
        else:
            _reject_immutable_change(network.spec, spec)
            update.append((network.id, spec))
            actions[spec.name] = "updated"
    others = [
        network
        for network in existing
        if network.stack_id == stack_id and network.spec.name not in actions
    ]
    removed = [network for network in others if should_prune(network.spec.name)]
    return NetworkPlan(tuple(create), tuple(update), tuple(removed), actions)


def reject_subnet_overlap(
    spec: NetworkSpec, others: Iterable[Network], nodes: Iterable[Node]
) -> None:
    """Raise StateConflict if a new network's subnet overlaps another network's or a node's."""
    other = clashing_network(spec, others)
    if other is not None and (both := overlap_of(spec, other)):
        raise StateConflict(
            f"network {spec.name!r} requests {both[0]}, which overlaps with "
            f"{both[1]} of network {other.spec.name!r}",
            remedy=SUBNET_REMEDY,
        )
    for subnet in filter(None, (spec.subnet, spec.ipv6_subnet)):
        for hidden in describe_overlaps(subnet, nodes):
            raise StateConflict(
                f"network {spec.name!r} requests {subnet}, but {hidden}", remedy=SUBNET_REMEDY
            )


def reject_unusable_gateway(spec: NetworkSpec) -> None:
    """Raise WrongState if a new network cannot have the gateway in its spec."""
    if spec.gateway and (obstacle := gateway_obstacle(spec)):
        raise WrongState(
            f"network {spec.name!r} cannot have the gateway {spec.gateway}: {obstacle}",
            remedy="omit the gateway",
        )


def reject_removal_if_used(
    removed: Iterable[Network], remaining: Iterable[Service | CronJob]
) -> None:
    """Raise InUse if a remaining service or cron job uses a network that would be removed."""
    names = {
        reference: network.spec.name
        for network in removed
        for reference in (network.id, network.spec.name)
    }
    for user in remaining if names else ():
        is_service = isinstance(user, Service)
        kind, noun = ("service", "service") if is_service else ("cron job", "cronjob")
        for attachment in task_spec(user).networks:
            if attachment.network in names:
                raise InUse(
                    f"network {names[attachment.network]!r} is used by {kind} "
                    f"{user.spec.name!r}, which is not being removed",
                    remedy=f"remove it first: swarmpy {noun} rm {user.spec.name}",
                )


def _reject_immutable_change(old: NetworkSpec, new: NetworkSpec) -> None:
    changed = [field for field in IMMUTABLE_FIELDS if getattr(old, field) != getattr(new, field)]
    if "driver" in changed and is_overlay(old) and is_overlay(new):
        changed.remove("driver")  # the Docker CLI names the default driver explicitly
    if is_encrypted(old) != is_encrypted(new):
        changed.append("encrypted")
    if changed:
        field = changed[0]
        raise StateConflict(
            f"network {new.name!r} cannot change its {field} from {getattr(old, field)!r} to "
            f"{getattr(new, field)!r} while it exists",
            remedy="rename it in the manifest, or remove the stack first",
        )
