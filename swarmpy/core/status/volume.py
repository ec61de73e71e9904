"""The problems of a volume: its data, its backups and its standby copy."""

import shlex
from collections.abc import Iterator, Mapping, Sequence

from swarmpy.core.model.events import down_node_hint, format_utc_time, node_name, removed_node_hint
from swarmpy.core.model.node import has_duplicate, is_down
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import (
    DUPLICATE_REMEDY,
    data_kind,
    engine_name,
    host_path_remedy,
    is_per_node,
    is_single,
    nonlocal_data_reason,
)
from swarmpy.core.status.backup import volume_backup_problems
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.standby import standby_problems
from swarmpy.core.storage.anonymous import is_left_behind, path_of
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Node, Volume


def volume_problems(
    volume: Volume,
    users: Sequence[str],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    has_workload: bool = True,
) -> Iterator[Problem]:
    """Yield a volume's problems. `users` names the services that need it now.

    `has_workload`: the service or cron job of an anonymous volume still exists.
    """
    if volume.removing:
        return
    if volume.anonymous.optional:
        yield from _left_behind(volume, nodes, is_needed=has_workload)
    elif data_kind(volume).is_host_path:
        yield from _path_problems(volume, users, nodes) if users and is_single(volume) else ()
    elif not is_per_node(volume) and not volume.HasField("restore"):
        yield from _data_problems(volume, users, nodes)
    if users and nonlocal_data_reason(volume.spec):
        yield from _ignored_options(volume, nodes)
    yield from volume_backup_problems(volume, now_ms, is_mounted=bool(users))
    yield from standby_problems(volume, nodes, now_ms)


def _ignored_options(volume: Volume, nodes: Mapping[str, Node]) -> Iterator[Problem]:
    name = engine_name(volume)
    for node_id in (key for key in volume.node_ids if key in volume.other_options):
        where = node_name(nodes.get(node_id), node_id)
        cause = (
            f"its data is not where the file says: on {where}, it existed before, with "
            f"{volume.other_options[node_id]}"
        )
        remedy = (
            f"to keep it there, give the file the settings that docker volume inspect {name} "
            "shows; to move it, stop its services, create the intended volume on that host as NEW "
            f"with docker volume create, run docker run --rm -v {name}:/from:ro -v NEW:/to busybox "
            "cp -a /from/. /to, and give it name: NEW in the file"
        )
        yield Problem(SEVERITY_WARNING, "VolumeOptionsIgnored", cause, remedy)


def _left_behind(
    volume: Volume, nodes: Mapping[str, Node], *, is_needed: bool
) -> Iterator[Problem]:
    if is_left_behind(volume) and is_needed:
        one, name, node_id = volume.anonymous, volume.spec.name, volume.node_ids[0]
        where = node_name(nodes[node_id], node_id) if node_id in nodes else "NODE"
        cause = (
            f"{one.workload} has started on another node without its data at "
            f"{path_of(one.target)}, which is on {where if node_id in nodes else 'a removed node'}"
        )
        remedy = (
            f"to return to that data without the writes since, scale {one.workload} to 0 and run: "
            f"swarmpy volume reattach {name} {where}; or delete it: swarmpy volume rm {name}"
        )
        remedy = DUPLICATE_REMEDY if has_duplicate(nodes.get(node_id)) else remedy
        yield Problem(SEVERITY_WARNING, "DataLeftBehind", cause, remedy)


def _path_problems(
    volume: Volume, users: Sequence[str], nodes: Mapping[str, Node]
) -> Iterator[Problem]:
    name, owner_id = shlex.quote(volume.spec.name), next(iter(volume.node_ids), "")
    owner, waiting = nodes.get(owner_id), f"; waiting for it: {', '.join(users)}"
    where = node_name(owner, owner_id)
    if owner is not None and is_down(owner):
        cause = f"its data is on {where}, which is down"
        remedy = down_node_hint(owner, owner_id)
    elif owner is None and owner_id:
        cause, remedy = "its node was removed", removed_node_hint(owner_id)
    elif owner is None and volume.candidate_node_ids:
        copies = ", ".join(node_name(nodes.get(key), key) for key in volume.candidate_node_ids)
        cause = f"{copies} each have data at that path"
        remedy = f"choose the copy to use: swarmpy volume reattach {name} NODE"
    else:
        return
    yield Problem(SEVERITY_CRITICAL, "VolumeUnreachable", cause + waiting, remedy)


def _data_problems(
    volume: Volume, users: Sequence[str], nodes: Mapping[str, Node]
) -> Iterator[Problem]:
    name, owner_id = volume.spec.name, next(iter(volume.node_ids), "")
    owner = nodes.get(owner_id)
    where = node_name(owner, owner_id)
    waiting = f"; waiting for it: {', '.join(users)}" if users else ""
    source = f"--repository {volume.backup.repository}" if volume.backup.repository else "FILE"
    recover = host_path_remedy(volume.spec) or (
        f"restore a backup: swarmpy volume restore {name} {source}; or start empty and lose its "
        f"data: swarmpy volume rm --force {name}"
    )
    others = [node_name(nodes[key], key) for key in volume.candidate_node_ids if key in nodes]
    reattach = ""
    if others:
        reattach = (
            f"use a copy on {', '.join(others)}, which may lack later writes: "
            f"swarmpy volume reattach {name} NODE; "
        )
    failover = ""
    if volume.standby.HasField("snapshot"):
        taken = format_utc_time(volume.standby.snapshot.taken_at_ms)
        failover = (
            f"use its standby copy from {taken} and lose the later writes: "
            f"swarmpy volume failover {name}; or "
        )
    if volume.missing and owner is not None and not is_down(owner):
        severity = SEVERITY_CRITICAL if users else SEVERITY_WARNING
        remedy = f"{failover}{reattach}{recover}"
        cause = volume.missing
        if is_subvolume(volume) and owner_id not in volume.found_identities:
            cause += ", or its pool cannot be mounted"
            remedy = f"see the log of {where} and repair the pool, which loses nothing; or {remedy}"
        if former := volume.copy_check.removed_hostnames:
            remedy = (
                f"add each former manager again: swarmpy machine add --replace {former[0]} HOST; "
                f"or, if their disks are lost: swarmpy node rm {' '.join(former)}"
            )
        remedy = DUPLICATE_REMEDY if has_duplicate(owner) else remedy
        yield Problem(severity, "VolumeMissing", cause + waiting, remedy)
    elif not users:
        return
    elif owner is not None and is_down(owner):
        remedy = down_node_hint(owner, owner_id)
        cause = f"its data is on {where}, which is down{waiting}"
        yield Problem(SEVERITY_CRITICAL, "VolumeUnreachable", cause, remedy)
    elif owner is None and owner_id:
        cause = volume.missing or "its node was removed"
        remedy = reattach + removed_node_hint(owner_id)
        yield Problem(SEVERITY_CRITICAL, "VolumeUnreachable", cause + waiting, remedy)
    elif owner is None and (volume.candidate_node_ids or volume.missing):
        cause = volume.missing or "it is not known which copy is current"
        remedy = f"{reattach or 'join its host again; '}{recover}"
        yield Problem(SEVERITY_CRITICAL, "VolumeUnreachable", cause + waiting, failover + remedy)
