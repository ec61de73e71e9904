"""Decides where the size of a volume is measured, and describes the results."""

from collections.abc import Iterable
from typing import Final

from swarmpy.core.model.standby import is_subvolume, standby_holder_ids
from swarmpy.core.model.volumes import bound_path, data_kind, engine_name, nonlocal_data_reason
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_SHARED, HostPath, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.volume_sizes_pb2 import SizeQuery, VolumeSize

MEASURE_S: Final = 20.0
"""How long a node counts the files of all volumes in one request."""
MEASURE_TIMEOUT_S: Final = 2 * MEASURE_S + 5
"""How long the leader waits for a node, which may have to finish another request first."""


def holder_ids(volume: Volume) -> list[str]:
    """Return the nodes that may have data of a volume: its own, and those with another copy."""
    moved = (copy.node_id for copy in volume.copies if copy.has_volume)
    holders = (*volume.node_ids, *standby_holder_ids(volume), *volume.candidate_node_ids, *moved)
    return list(dict.fromkeys(holders))


def unmeasured_reason(volume: Volume) -> str:
    """Return why a volume's data is not on the disks of nodes, or "" if it is."""
    if volume.binding == VOLUME_BINDING_SHARED:
        return "its data is on shared storage"
    if data_kind(volume).is_host_path or bound_path(volume.spec):
        return ""
    return nonlocal_data_reason(volume.spec)


def size_query(volume: Volume, node_id: str) -> SizeQuery:
    name = volume.found_engine_names.get(node_id) or engine_name(volume)
    is_standby = node_id == volume.standby.node_id
    return SizeQuery(
        volume_id=volume.id,
        data=volume.host_path.path or bound_path(volume.spec) or name,
        has_pool=is_subvolume(volume) or node_id in standby_holder_ids(volume),
        standby_snapshot_id=volume.standby.snapshot.id if is_standby else "",
    )


def volume_at(data: str) -> Volume:
    """Return a row by which a runtime finds a host path, or a volume of its engine."""
    host_path = HostPath(path=data) if "/" in data else None
    return Volume(spec=VolumeSpec(name=data), engine_name=data, host_path=host_path)


def total_bytes(sizes: Iterable[VolumeSize]) -> int:
    return sum(size.size_bytes for size in sizes)
