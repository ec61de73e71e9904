"""Keeps imported services on the nodes that have their data. Performs no I/O.

Nodes get new IDs when they join SwarmPy, so constraints refer to them by hostname.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from swarmpy.core.model.template_text import is_template
from swarmpy.core.scheduler.constraint import HOSTNAME
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.dockerapi.swarm.to_native import ARCHITECTURES, CONSTRAINT, Conversion
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME

NETWORK_FILE_SYSTEMS = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs"})
_CHANGING_PLACEHOLDER = re.compile(r"\.(Service|Node|Task)\.ID|\.Task\.Name")


def adapt_placement(
    result: Conversion, tasks: Sequence[Json], hostnames: Mapping[str, str]
) -> None:
    """Rewrite a service's constraints. `hostnames` maps the IDs of the old nodes."""
    placement = result.spec.task.placement
    placement.constraints[:] = [_constraint(c, hostnames, result) for c in placement.constraints]
    volumes = list(_local_volumes(result))
    if not volumes or result.spec.WhichOneof("mode") in {"global", "global_job"}:
        return
    hosts = sorted({hostnames[node_id] for node_id in _data_nodes(tasks, hostnames)})
    subject = f"volume {', '.join(volumes)}"
    if not hosts:
        result.warnings.append(
            f"no task shows which node has {subject}; add a {HOSTNAME} constraint, or the "
            "service may start with an empty volume"
        )
        return
    pin = f"{HOSTNAME}=={hosts[0]}" if len(hosts) == 1 else f"{HOSTNAME} in ({', '.join(hosts)})"
    if pin not in placement.constraints:
        placement.constraints.append(pin)
    if len(hosts) > 1:
        result.warnings.append(
            f"{', '.join(hosts)} each have their own {subject}; the tasks are restricted to these "
            "nodes, but a replica may start on another one of them than before"
        )
    counts = Counter(hostnames.values())
    result.warnings.extend(
        f"several nodes are named {host}; restrict the service to the one that has {subject}"
        for host in hosts
        if counts[host] > 1
    )


def _constraint(text: str, hostnames: Mapping[str, str], result: Conversion) -> str:
    match = CONSTRAINT.fullmatch(text)
    if match is None:
        return text
    key, operator, value = match[1], match[2], match[3].strip()
    if key == "node.platform.arch":
        value = ARCHITECTURES.get(value, value)
    elif key == "node.id" and value in hostnames:
        key, value = HOSTNAME, hostnames[value]
    elif key == "node.id":
        result.warnings.append(f"constraint {text!r} refers to an unknown node; replace it")
    return f"{key}{operator}{value}"


def _local_volumes(result: Conversion) -> Iterator[str]:
    """Yield the named volumes whose data is on a node, and warn about data that is left behind."""
    declared = {volume.name: volume for volume in result.volumes}
    for mount in result.spec.task.containers[0].mounts:
        if mount.type != MOUNT_TYPE_VOLUME:
            continue
        volume = declared.get(mount.source, VolumeSpec())
        if not mount.source:
            result.warnings.append(f"the anonymous volume at {mount.target} starts empty")
        elif is_template(mount.source) and _CHANGING_PLACEHOLDER.search(mount.source):
            result.warnings.append(f"volume {mount.source} starts empty, because the IDs change")
        elif not volume.driver and volume.options.get("type") not in NETWORK_FILE_SYSTEMS:
            yield mount.source


def _data_nodes(tasks: Sequence[Json], hostnames: Mapping[str, str]) -> set[str]:
    """Return the node on which each slot runs, or else last had a container."""
    started = [
        task
        for task in tasks
        if task.get("NodeID") in hostnames
        and task["Status"].get("ContainerStatus", {}).get("ContainerID")
        and task["Status"]["State"] in {"running", "complete", "shutdown", "failed", "orphaned"}
    ]
    started.sort(key=lambda task: (task["Status"]["State"] == "running", task["CreatedAt"]))
    return set({task.get("Slot"): task["NodeID"] for task in started}.values())
