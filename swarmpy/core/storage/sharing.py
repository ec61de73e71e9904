"""Finds the changes that let several tasks of one service write to the same data at once."""

from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum

from swarmpy.core.findings.catalogue.storage import CONCURRENT_WRITERS
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.service import is_job
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import VolumeLookup, data_kind, path_key
from swarmpy.core.scheduler.node_info import host_ports
from swarmpy.core.storage.directories import is_database
from swarmpy.core.storage.model import Location, data_of, written_keys
from swarmpy.core.storage.volumes.binding import concurrency
from swarmpy.core.update.strategies import starts_first
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_SHARED, Service, Volume


class _Overlap(IntEnum):
    NEVER = 0
    IN_UPDATES = 1
    ALWAYS = 2


def _overlap(service: Service, *, across_nodes: bool) -> _Overlap:
    """Return when two of a service's tasks run at once, on one node or on any."""
    spec, count = service.spec, concurrency(service)
    if count == 0 or (not across_nodes and any(host_ports(spec.endpoint.ports))):
        return _Overlap.NEVER
    has_several = count is None or max(count, spec.autoscale.max_replicas) > 1
    is_one_per_node = count is None or spec.task.placement.max_replicas_per_node == 1
    if has_several and (across_nodes or not is_one_per_node):
        return _Overlap.ALWAYS
    surges = any(starts_first(config, count or 1) for config in (spec.update, spec.rollback))
    return _Overlap.IN_UPDATES if surges and not is_job(service) else _Overlap.NEVER


def concurrent_writers(
    old: Service | None, new: Service, find: VolumeLookup, stack: Callable[[], Iterable[Service]]
) -> Iterator[Finding]:
    """Yield a risk for each mount that gets them, or a warning if it has no data yet.

    `stack` returns the services before the change.
    """
    name, task = new.spec.name, new.spec.task
    for data in data_of(task, find) if _overlap(new, across_nodes=True) else ():
        if not (data.key and data.is_written) or is_template(data.key + data.mount.sub_path):
            continue
        row = find(path_key(name, data.mount.source) if data.path else data.key) or Volume()
        is_shared = data.location is Location.SHARED or row.binding == VOLUME_BINDING_SHARED
        users = [old] if old and data.key in written_keys(old.spec.task, find) else stack()
        writers = (one for one in users if data.key in written_keys(one.spec.task, find))
        now, *earlier = (_overlap(one, across_nodes=is_shared) for one in (new, *writers))
        path = mount_path(data.mount.target)
        if is_database(task, path):
            is_update = old is not None and old.spec_version != new.spec_version
            is_new = now > max(earlier, default=0) or (is_update and now is _Overlap.IN_UPDATES)
            facts = {}
        else:
            is_new, facts = now > max(earlier, default=now), {"previous": data.key}
        if is_new and not data_kind(row).is_per_slot:
            remedy = "run one replica" if now is _Overlap.ALWAYS else "use the order stop-first"
            risk = CONCURRENT_WRITERS(name, path=path, source=data.key, remedy_text=remedy, **facts)
            yield demoted(risk, unless=bool(earlier or row.node_ids))
