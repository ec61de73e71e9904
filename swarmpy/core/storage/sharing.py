"""Finds the changes that let several tasks of one program write to the same data at once."""

from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum

from swarmpy.core.findings.catalogue.storage import CONCURRENT_WRITERS, SECOND_SERVICE_WRITES
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.service import is_job
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import VolumeLookup, data_kind, is_per_node, path_key
from swarmpy.core.scheduler.node_info import host_ports
from swarmpy.core.storage.changes import programs_of
from swarmpy.core.storage.directories import is_database, runs_database_server
from swarmpy.core.storage.model import Data, Location, data_of, written_keys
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
        if not (data.key and data.is_exclusive) or is_template(data.key + data.mount.sub_path):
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


def second_writers(
    old: Service | None, new: Service, others: Iterable[tuple[Service, Service]], find: VolumeLookup
) -> Iterator[Finding]:
    """Yield a risk if a service starts to write the data of another one that runs the same program.

    `others` has each existing service before and after the change.
    """
    for before, after in others:
        earlier = {data.key for data in _common_data(old, before, find)} if old else set()
        for data in _common_data(new, after, find):
            if data.key not in earlier:
                path = mount_path(data.mount.target)
                yield SECOND_SERVICE_WRITES(
                    new.spec.name, path=path, source=data.key, service=after.spec.name
                )


def _common_data(one: Service, other: Service, find: VolumeLookup) -> Iterator[Data]:
    """Yield the mounts of `one` whose files `other` writes in the same way and at the same time.

    A worker with another command or environment may share the files of its application.
    """
    if 0 in {concurrency(one), concurrency(other)}:
        return
    task, other_task = one.spec.task, other.spec.task
    is_copy = programs_of(one) == programs_of(other) and _settings(one) == _settings(other)
    is_copy = is_copy and not (is_job(one) or is_job(other))
    written = {_place(data): data for data in data_of(other_task, find) if data.is_written}
    for data in data_of(task, find):
        theirs = written.get(_place(data))
        if theirs is None or not (data.key and data.is_exclusive):
            continue
        if _may_be_separate(data, one, other, find):
            continue
        path, their_path = mount_path(data.mount.target), mount_path(theirs.mount.target)
        is_server = runs_database_server(task, path)
        are_servers = is_server and runs_database_server(other_task, their_path)
        if are_servers or (is_copy and path == their_path):
            yield data


def _place(data: Data) -> tuple[str, str]:
    return data.key, data.mount.sub_path


def _settings(service: Service) -> list[object]:
    return [
        ([*one.command, *one.args], dict(one.environment)) for one in service.spec.task.containers
    ]


def _may_be_separate(data: Data, one: Service, other: Service, find: VolumeLookup) -> bool:
    """Return whether a mount's name can mean other files for each of two services."""
    row = find(data.key) or Volume()
    if is_template(data.key + data.mount.sub_path) or data_kind(row).is_per_slot:
        return True
    constraints, theirs = (x.spec.task.placement.constraints for x in (one, other))
    is_on_each_node = data.location is Location.NODE and is_per_node(row)
    return is_on_each_node and bool(constraints and theirs) and constraints != theirs
