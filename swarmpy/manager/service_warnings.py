"""Warns when a change to one service risks its data or its requests, whichever client makes it."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from swarmpy.core.container.images import digests_for, images_of
from swarmpy.core.findings.catalogue import traffic
from swarmpy.core.findings.catalogue.fallback import OLD_VERSION_ON_CHANGED_DATA
from swarmpy.core.findings.catalogue.rollout import NEXT_COMMIT_REVERTS
from swarmpy.core.findings.catalogue.storage import DATA_NOT_BOUND, SLOT_VOLUMES_DELETED
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import (
    desired_replicas,
    is_job,
    is_restored,
    is_skipped,
    phase,
    rules_of,
    runs_to_completion,
)
from swarmpy.core.model.task import is_serving
from swarmpy.core.model.volumes import VolumeLookup, is_per_node, path_key
from swarmpy.core.network.hold import hold_time_s
from swarmpy.core.release.fallback import blocking_changes
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.stack.exposure import exposed_ports, with_all_ports_published
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.status.restore_point import way_back
from swarmpy.core.storage.changed_data import describe_changes
from swarmpy.core.storage.changes import programs_of
from swarmpy.core.storage.model import Location, data_of, exclusive_keys, written_keys
from swarmpy.core.storage.sharing import concurrent_writers, second_writers
from swarmpy.core.storage.volumes.binding import concurrency, expects_copies_per_node
from swarmpy.core.update.strategies import starts_first
from swarmpy.manager.auth.admission import RPC
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.volumes import unretained_volumes, volume_finder
from swarmpy.manager.storage.users import is_workload
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, Revision, Service, Task, Volume
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def warn_of_service_changes(tx: Transaction) -> None:
    """Warn the caller of an API call about the services that it creates or replaces."""
    if not RPC.get():
        return
    _warn_of_next_commit(tx)
    _warn_of_unretained_volumes(tx)
    stored, written = volume_finder(tx.view), {x.spec.name: x for _, x in tx.volumes.written()}

    def find(key: str) -> Volume | None:
        return written.get(key) or stored(key)

    changed = {new.id: new for _, new in tx.services.written()}
    removed = [old for old, new in tx.services.written() if old and phase(new).is_leaving]
    for old, new in tx.services.written():
        if rules_of(new.spec).is_kubernetes or phase(new).is_leaving or (old and old.removing):
            continue
        if is_workload(new):
            _warn_of_writers(tx.view, old, new, changed, find)
        _warn_of_changed_data(tx.view, old, new)
        _warn_of_exposed_ports(tx, old, new, removed)
        if old is None or old.spec.task != new.spec.task:
            tasks = tx.view.tasks.by("service_id", new.id)
            if expects_copies_per_node(new) and concurrency(new):
                _warn_of_unbound_data(tx, new, find)
            serving = list(filter(is_serving, tasks))
            if serving and not (is_job(new) or runs_to_completion(new)):
                for finding in _unheld_traffic(new, serving):
                    warn(finding)


def _warn_of_unretained_volumes(tx: Transaction) -> None:
    if names := sorted(row.spec.name for row in unretained_volumes(tx) if row.node_ids):
        warn(SLOT_VOLUMES_DELETED(*names))


def _warn_of_writers(
    view: View,
    old: Service | None,
    new: Service,
    changed: Mapping[str, Service],
    find: VolumeLookup,
) -> None:
    """`changed` has the services that the transaction writes, by id."""
    stack = partial(view.services.by, "stack_id", new.stack_id)
    for finding in concurrent_writers(old, new, find, stack):
        warn(finding)
    keys = written_keys(new.spec.task, find)
    if not keys or (old and old.spec == new.spec):
        return
    existing = {row.id: row for row in stack()}
    # The plan of a file refuses the data of other stacks, unless the file allows sharing it.
    is_from_file = new.stack_id and not (new.standalone or rules_of(new.spec).is_docker)
    if not is_from_file:
        existing.update((row.id, row) for key in keys for row in view.services.by("volume", key))
    others = []
    for before in existing.values():
        after = changed.get(before.id, before)
        if after.id != new.id and is_workload(after) and not phase(after).is_leaving:
            others.append((before, after))
    for finding in second_writers(old, new, others, find):
        warn(finding)


def _warn_of_exposed_ports(
    tx: Transaction, old: Service | None, new: Service, removed: Sequence[Service]
) -> None:
    """A new service is compared with the `removed` ones of the same program."""
    if old is None:
        predecessors = [one for one in removed if programs_of(one) == programs_of(new)]
    elif (
        old.spec.endpoint == new.spec.endpoint and old.spec.task.networks == new.spec.task.networks
    ):
        return
    else:
        predecessors = [old]
    for earlier in predecessors:
        if _is_on_host_network(tx, earlier):
            continue  # all of its ports were open
        routes = [row.spec for row in tx.view.routes.by("stack_id", new.stack_id)]
        spec = new.spec
        if _is_on_host_network(tx, new):
            spec = with_all_ports_published(spec, earlier.spec, routes)
        for finding in exposed_ports(earlier.spec, spec, routes):
            warn(finding)


def _is_on_host_network(tx: Transaction, service: Service) -> bool:
    references = networks_of([service.spec])
    networks = (*tx.view.networks, *(row for _, row in tx.networks.written()))
    return any(
        row.spec.driver == "host" and not references.isdisjoint((row.id, row.spec.name))
        for row in networks
    )


def _warn_of_changed_data(view: View, old: Service | None, new: Service) -> None:
    """Warn if a change starts the version that the swarm has kept away from its data."""
    if old is None or not (phase(old).is_retiring or old.spec_version != new.spec_version):
        return
    tasks = view.tasks.by("service_id", old.id)
    nodes = {node.id: node for task in tasks if (node := view.nodes.find(task.node_id))}
    changes = blocking_changes(Replicas(old, tasks, nodes))
    if is_skipped(new) or not (changes or _stays_with_its_database(view, old, tasks)):
        return
    changes_text = describe_changes(changes) if changes else "its database"
    proven = (x for x in view.revisions.by("service_id", old.id) if x.number <= old.proven_revision)
    if phase(old).is_retiring or is_restored(new) or any(_restores(x, old, new) for x in proven):
        warn(OLD_VERSION_ON_CHANGED_DATA(new.spec.name, changes_text=changes_text))
        if finding := way_back(old):
            warn(finding)


def _stays_with_its_database(view: View, service: Service, tasks: Sequence[Task]) -> bool:
    """Return whether a failed release's rollback has kept a version that may have migrated."""
    if not any(task.may_migrate and is_serving(task) for task in tasks):
        return False
    name = service.spec.name
    for row in reversed(releases_of(view, service.stack_id)):
        if row.outcome != REVISION_OUTCOME_FAILED:
            break
        is_kept = any(one.name == name and one.kept_because for one in row.rollback.services)
        if is_kept and row.spec_versions.get(name) == service.spec_version:
            return True
    return False


def _restores(revision: Revision, failed: Service, new: Service) -> bool:
    """Compare the images, or the containers if the failed version had the same images."""
    task, digests = revision.spec.task, revision.image_digests
    had_images, has_images = (
        list(images_of(one.spec.task)) == list(images_of(task))
        and all(digests.get(image, x) == x for image, x in digests_for(one).items())
        for one in (failed, new)
    )
    return has_images and (not had_images or new.spec.task.containers == task.containers)


def _warn_of_unbound_data(tx: Transaction, service: Service, find: VolumeLookup) -> None:
    """Several replicas from the Docker API keep Swarm's model: their data binds no task."""
    name, task, stored = service.spec.name, service.spec.task, volume_finder(tx.view)
    keys = [
        data.key
        for data in data_of(task, find)
        if data.key and data.is_written and data.location is Location.NODE
        if not (row := stored(path_key(name, data.mount.source) if data.path else data.key))
        or is_per_node(row)
    ]
    if keys and sum(matches(task.placement.constraints, node) for node in tx.view.nodes) > 1:
        warn(DATA_NOT_BOUND(name, sources=", ".join(keys)))


def _unheld_traffic(service: Service, serving: Sequence[Task]) -> Iterator[Finding]:
    name = service.spec.name
    has_gap = len(serving) == 1 and not starts_first(service.spec.update, 1)
    if service.spec.endpoint.mode == ENDPOINT_MODE_DNS:
        yield traffic.DIRECT_CLIENTS_NOT_HELD(name)
    if has_gap and exclusive_keys(service.spec.task):
        yield traffic.CONNECTIONS_CLOSED(name)
    task, ports = serving[0], service.ports
    if any(x.mode == PUBLISH_MODE_HOST or (has_gap and x.protocol != PROTOCOL_TCP) for x in ports):
        yield traffic.PORTS_NOT_HELD(name)
    old, new = ({x.target for x in some} for some in (ports, service.spec.endpoint.ports))
    if old - new and new - old:
        yield traffic.TARGET_PORT_CHANGED(name, port=min(old - new))
    # Only in an update is the image pulled, and a node found, before the task is created.
    replaced_ms = task.status.started_at_ms - task.created_at_ms if task.stop_first else 0
    took_s = max(replaced_ms, task.status.listening.after_ms) // 1000
    if has_gap and took_s > hold_time_s(service) > 0:
        yield traffic.START_EXCEEDS_HOLD(name, seconds_text=took_s)


def _warn_of_next_commit(tx: Transaction) -> None:
    """Warn a user who changes a service that the next commit sets again."""
    for source in tx.view.git_sources:
        changed = [
            (old, new)
            for old, new in tx.services.written()
            if old and old.stack_id == source.stack_id and old.spec != new.spec
        ]
        is_commit = any(tx.git_sources.written())
        if changed and not (source.paused or is_commit):
            scaled = [
                new.spec.name
                for old, new in changed
                if desired_replicas(old) != desired_replicas(new)
            ]
            what = f"the scale of {', '.join(scaled[:5])}" if scaled else "this change"
            warn(NEXT_COMMIT_REVERTS(source.name, change_text=what))
