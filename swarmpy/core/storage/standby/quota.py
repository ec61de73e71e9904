"""Counts the pools of a namespace toward its storage quota, and limits their growth."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from swarmpy.core.model.service import desired_replicas
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import data_kind, mounted_volumes, names_of
from swarmpy.core.storage.standby.sizing import initial_bytes
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE, Service, Volume

Claims = Mapping[str, int]
"""A volume's name -> the bytes that its claim requests. The quota counts these already."""


class PoolLimit(NamedTuple):
    limit_bytes: int = 0
    quota: str = ""
    is_exceeded: bool = False


def with_pools_of_class(volumes: Collection[Volume]) -> set[str]:
    """Return the ids of volumes whose standby is from a StorageClass, which no quota refuses."""
    names = {row.spec.name for row in volumes if "standby" in row.claim.class_policies}
    return {
        row.id for row in volumes if _wants_pools(row) and names & {row.spec.name, row.made_like}
    }


def charged_bytes(volumes: Collection[Volume], services: Iterable[Service], claims: Claims) -> int:
    """Return what the pools count beyond the claims, including those of future slot volumes."""
    volumes = [row for row in volumes if not row.removing]
    total = sum(
        max(0, _pools_bytes(row) - claims.get(names_of(row)[-1], 0))
        for row in volumes
        if not data_kind(row).is_template
    )
    templates = {row.spec.name: row for row in volumes if data_kind(row).is_template}
    for service in (row for row in services if row.spec.HasField("stateful") and not row.removing):
        slots = max(desired_replicas(service) or 0, service.spec.autoscale.max_replicas)
        for name in templates.keys() & mounted_volumes(service.spec.task):
            prefix = f"{name}-{service.spec.name}-"
            created = sum(row.spec.name.removeprefix(prefix).isdigit() for row in volumes)
            total += max(0, slots - created) * _pools_bytes(templates[name])
    return total


def growth_limits(volumes: Iterable[Volume], claims: Claims, free_bytes: int) -> dict[str, int]:
    """Return by volume id how large each pool without a stated size may become.

    Nodes enlarge pools without asking, so the volumes get equal shares of the quota's `free_bytes`.
    What is left is shared again whenever a pool has grown.
    """
    growing = [
        row
        for row in volumes
        if _wants_pools(row)
        and not (row.spec.standby.pool_bytes or row.removing or data_kind(row).is_template)
    ]
    share = max(0, free_bytes) // max(1, len(growing))
    return {
        row.id: (max(_pools_bytes(row), claims.get(names_of(row)[-1], 0)) + share) // 2
        for row in growing
    }


def is_unlimited(volume: Volume) -> bool:
    """Return whether a pool ignores its size or quota. Only a node of 0.4 limits a pool file."""
    status = volume.standby
    limit_bytes = volume.spec.standby.pool_bytes or status.pool_limit_bytes
    pools = (status.source_pool, status.standby_pool) if limit_bytes else ()
    return any(not x.file_bytes and (x.can_grow or x.total_bytes > limit_bytes) for x in pools)


def _pools_bytes(volume: Volume) -> int:
    """The standby must hold what the source holds, so the larger pool counts twice."""
    status = volume.standby
    file_bytes = max(status.source_pool.file_bytes, status.standby_pool.file_bytes)
    if _wants_pools(volume):
        return 2 * max(file_bytes, initial_bytes(volume.spec.standby.pool_bytes))
    return file_bytes if is_subvolume(volume) else 0


def _wants_pools(volume: Volume) -> bool:
    return volume.spec.HasField("standby") and volume.binding != VOLUME_BINDING_PER_NODE
