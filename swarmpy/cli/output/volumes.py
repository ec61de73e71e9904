"""Reports on stderr which data a command removes or leaves behind."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.core.findings.catalogue.nodes import (
    MACHINE_KEEPS_PATHS,
    OLD_HOSTS_MUST_STAY_OFF,
    OLD_MANAGERS_MUST_STAY_OFF,
    REMOVED_NODE_HAS_ONLY_COPY,
    REMOVED_NODE_KEEPS_COPY,
    REMOVED_NODE_NEEDS_FAILOVER,
    REMOVED_NODE_NEEDS_RESTORE,
)
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.standby import standby_holder_ids
from swarmpy.core.model.volumes import (
    EXTERNAL_IDENTITY,
    GENERATED_NAME,
    data_kind,
    engine_name,
    follows_tasks,
    is_bound,
    is_dispensable,
    nonlocal_data_reason,
)
from swarmpy.errors import PermissionDenied, SwarmPyError
from swarmpy.pb.control_pb2 import StackChange
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.rpc.call_warnings import warn


def warn_about_old_hosts(hosts: str) -> None:
    """Say what a forced recovery requires of the hosts that it could not reach."""
    warn(OLD_HOSTS_MUST_STAY_OFF(hosts))


def warn_about_old_managers() -> None:
    warn(OLD_MANAGERS_MUST_STAY_OFF())


@contextmanager
def warning_about_holders(client: SyncClient, volume: str) -> Iterator[None]:
    """Call `warn_about_old_hosts` after a block that takes a volume from unreachable nodes."""
    names: list[str] = []
    with suppress(SwarmPyError):  # the block reports it, if it matters
        holders = client.volume(volume).volume.node_ids
        if nodes := {node.id: node for node in client.visible_nodes()}:
            absent = (key for key in holders if key not in nodes or not is_ready(nodes[key]))
            names = [node_name(nodes.get(key), key) for key in absent]
    yield
    if names:
        warn_about_old_hosts(", ".join(names))


def listed_volumes(client: SyncClient, *, node: str = "", stack: str = "") -> list[Volume]:
    """Return volumes to report on. An account that may not list them gets none."""
    try:
        return [one.volume for one in client.volumes(node=node, stack=stack, host_paths=bool(node))]
    except PermissionDenied:
        return []


def volumes_of_stack(client: SyncClient, stack: str) -> list[Volume]:
    """Return a stack's volumes, and those that earlier stacks of its name have left."""
    own = {row.id for row in listed_volumes(client, stack=stack)}
    return [row for row in listed_volumes(client) if row.id in own or row.origin_stack == stack]


def stacks_with_same_volumes(
    client: SyncClient, stack: str, changes: Sequence[StackChange]
) -> list[str]:
    """Return the other stacks that have data under all the volume keys of a new stack."""
    new = {one.name.removeprefix(f"{stack}_") for one in changes if one.kind == "volume"}
    if not new or any(one.action != "created" for one in changes):
        return []
    others: dict[str, set[str]] = {}
    for volume in filter(is_bound, listed_volumes(client)):
        for key in (key for key in new if volume.spec.name.endswith(f"_{key}") and volume.stack_id):
            others.setdefault(volume.spec.name.removesuffix(f"_{key}"), set()).add(key)
    return sorted(name for name, keys in others.items() if keys == new and name != stack)


def report_removed(client: SyncClient, volumes: Iterable[Volume]) -> None:
    """Print a line for each of these volumes, as it was before its removal was requested."""
    nodes = None
    for volume in volumes:
        if volume.removing or data_kind(volume).is_template:
            continue
        nodes = nodes or {node.id: node for node in client.visible_nodes()}
        copies = volume.candidate_node_ids if follows_tasks(volume) else ()
        places = [
            node_name(node, key) + ("" if is_ready(node) else " (when it is back)")
            for key in dict.fromkeys((*volume.node_ids, *copies, *standby_holder_ids(volume)))
            if (node := nodes.get(key)) is not None
        ]
        render.note(_removal_text(volume, ", ".join(places)))


def _removal_text(volume: Volume, places: str) -> str:
    """Say what happens to the data of a volume that is on these nodes."""
    name, actual = volume.spec.name, engine_name(volume)
    if not places:
        return f"removing volume {name}; no node of the swarm has its data"
    if data_kind(volume).is_host_path:
        return f"keeping the files of {name} on {places}; only the swarm's record is deleted"
    is_anonymous = GENERATED_NAME.fullmatch(volume.engine_name)
    if volume.identity.startswith(EXTERNAL_IDENTITY) and not is_anonymous:
        return (
            f"keeping volume {actual} on {places}, because the swarm did not create it, and a new "
            f"deployment uses its data; to delete that, run there: docker volume rm {actual}"
        )
    if nonlocal_data_reason(volume.spec):
        return f"removing volume {name} from {places}; its driver decides what happens to the data"
    return f"removing volume {name} and its data on {places}"


def report_left_behind(node: str, volumes: Iterable[Volume]) -> None:
    """Warn about the volumes that a removed node has taken with it."""
    for volume in volumes:
        name = volume.spec.name
        is_elsewhere = nonlocal_data_reason(volume.spec) and not data_kind(volume).is_host_path
        if volume.removing or is_elsewhere or is_dispensable(volume):
            continue
        if volume.standby.snapshot.id:
            warn(REMOVED_NODE_NEEDS_FAILOVER(name, node=node))
        elif is_bound(volume) and volume.backup.snapshot_id:
            warn(REMOVED_NODE_NEEDS_RESTORE(name, node=node))
        elif is_bound(volume) and data_kind(volume).is_host_path:
            warn(MACHINE_KEEPS_PATHS(node, paths=name))
        elif is_bound(volume) and not data_kind(volume).is_anonymous:
            warn(REMOVED_NODE_HAS_ONLY_COPY(name, node=node))
        else:
            warn(REMOVED_NODE_KEEPS_COPY(name, node=node))
