"""Reports on stderr which data a command removes or leaves behind."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.standby import standby_holder_ids
from swarmpy.core.model.volumes import (
    EXTERNAL_IDENTITY,
    GENERATED_NAME,
    engine_name,
    follows_tasks,
    is_bound,
    nonlocal_data_reason,
)
from swarmpy.errors import PermissionDenied
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT


def listed_volumes(client: SyncClient, *, node: str = "", stack: str = "") -> list[Volume]:
    """Return volumes to report on. An account that may not list them gets none."""
    try:
        return [summary.volume for summary in client.volumes(node=node, stack=stack)]
    except PermissionDenied:
        return []


def report_removed(client: SyncClient, volumes: Iterable[Volume]) -> None:
    """Print a line for each of these volumes, as it was before its removal was requested."""
    nodes = None
    for volume in volumes:
        is_template = volume.spec.scope == VOLUME_SCOPE_SLOT and not volume.node_ids
        if volume.removing or is_template:
            continue
        nodes = nodes or {node.id: node for node in client.visible_nodes()}
        copies = volume.candidate_node_ids if follows_tasks(volume) else ()
        places = [
            node_name(node, key) + ("" if is_ready(node) else " (when it is back)")
            for key in dict.fromkeys((*volume.node_ids, *copies, *standby_holder_ids(volume)))
            if (node := nodes.get(key)) is not None
        ]
        if not places:
            detail = "; no node of the swarm has its data"
        elif volume.HasField("host_path"):
            detail = f", which is only a record; the files stay on {', '.join(places)}"
        elif volume.identity.startswith(EXTERNAL_IDENTITY) and not GENERATED_NAME.fullmatch(
            volume.engine_name
        ):
            name = engine_name(volume)
            detail = f"; a volume {name} that the swarm did not create stays on {', '.join(places)}"
        elif nonlocal_data_reason(volume.spec):
            detail = f" from {', '.join(places)}; its driver decides what happens to the data"
        else:
            detail = f" and its data on {', '.join(places)}"
        render.note(f"removing volume {volume.spec.name}{detail}")


def report_left_behind(node: str, volumes: Iterable[Volume]) -> None:
    """Warn about the volumes that a removed node has taken with it."""
    for volume in volumes:
        name = volume.spec.name
        if volume.removing or nonlocal_data_reason(volume.spec) or volume.anonymous.empty:
            continue
        if volume.standby.snapshot.id:
            render.warn(
                f"the current data of volume {name} is on {node}; its tasks wait until that host "
                f"joins again, or start on the standby copy: swarmpy volume failover {name}"
            )
        elif is_bound(volume) and not volume.HasField("anonymous"):
            render.warn(
                f"the only copy of volume {name} is on {node}; its tasks wait until that host "
                f"joins again, or for: swarmpy volume restore {name} FILE"
            )
        else:
            render.warn(f"a copy of volume {name} stays on {node}")
