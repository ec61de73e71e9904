"""Applies the Pod Security Standards to the objects and namespaces being written.

A namespace's enforce label applies to every caller. Without it, the cluster's default applies to
accounts that are not cluster administrators. A workload is checked when its task template changes,
so existing workloads keep running and can be scaled and restarted.
"""

from collections.abc import Iterator

from swarmpy.core.auth.pod_security import (
    ENFORCE_LABEL,
    PRIVILEGED,
    WARN_LABEL,
    is_weaker,
    label_problem,
    level_of,
    runs_host_processes,
    violations,
    volume_violations,
)
from swarmpy.core.findings.catalogue.admission import POD_SECURITY_WARNED
from swarmpy.core.model.binds import bind_mounts, project_root, stack_of
from swarmpy.core.model.references import file_references
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.network.kubernetes_service import SHARED_NETWORKS
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.manager.auth.scope import Cluster, Scope
from swarmpy.pb.objects_pb2 import CronJob, Network, Service, Stack, Volume
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, Mount, PortConfig
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.view import View

type Workload = Service | CronJob
type Checked = Workload | Volume | Network


def enforce_pod_security(cluster: Cluster, *, is_administrator: bool) -> None:
    """Check a transaction, report warnings, and record the level on each admitted workload.

    Raises:
        PermissionDenied: a level is violated, or an account would weaken one.
        InvalidInput: a namespace label is invalid.
    """
    tx = cluster.tx
    for before, stack in tx.stacks.written():
        _check_labels(cluster, before or Stack(), stack, is_administrator=is_administrator)
    for stored, volume in tx.volumes.written():
        if stored is None or _location(stored) != _location(volume):
            _check(cluster, volume, is_administrator=is_administrator)
    for table in ("services", "cron_jobs"):
        for old, row in tx.table(table).written():
            if old is None or _changes_template(_spec(old), _spec(row)):
                level = _check(cluster, row, is_administrator=is_administrator)
                inherited = row.pod_security if old is None else ""  # a run of a cron job
                row.pod_security = inherited if is_weaker(level, inherited) else level
            elif _is_restarted(old, row) and not _enforced(cluster, row, is_administrator=False):
                row.pod_security = ""  # the level has been lifted
    # A workload that refers to a network by name would otherwise get one that replaces it.
    for known, network in tx.networks.written():
        if known is None and not is_administrator and network.spec not in SHARED_NETWORKS.values():
            _check(cluster, network, is_administrator=False)


def task_template(task: TaskSpec) -> TaskSpec:
    """Return a task spec without what a restart or a new version of a secret changes."""
    template = TaskSpec()
    template.CopyFrom(task)
    template.force_update = 0
    for reference in file_references(template):
        reference.id = ""
    return template


def _location(volume: Volume) -> tuple[str, dict[str, str]]:
    return volume.spec.driver, dict(volume.spec.options)


def _spec(row: Workload) -> ServiceSpec:
    return row.spec if isinstance(row, Service) else row.spec.job


def _changes_template(old: ServiceSpec, new: ServiceSpec) -> bool:
    if _host_ports(old) != _host_ports(new):
        return True
    if new.engine_names and old.engine_names != new.engine_names:  # the level turns them off
        return True
    return old.task != new.task and task_template(old.task) != task_template(new.task)


def _is_restarted(old: Workload, row: Workload) -> bool:
    return _spec(old).task.force_update != _spec(row).task.force_update


def _host_ports(spec: ServiceSpec) -> list[PortConfig]:
    return [port for port in spec.endpoint.ports if port.mode == PUBLISH_MODE_HOST]


def _namespace(cluster: Cluster, row: Checked) -> Stack:
    name = cluster.namespaces.of_object(row)
    return cluster.namespaces.named(name) or Stack(name=name)


def _enforced(cluster: Cluster, row: Checked, *, is_administrator: bool) -> str:
    """Return the level that applies to the caller for an object, or "" for privileged."""
    return enforced_level(cluster.view, _namespace(cluster, row), is_administrator=is_administrator)


def enforced_level(view: View, namespace: Stack, *, is_administrator: bool) -> str:
    """Return the level that applies to the caller in a namespace, or "" for privileged."""
    level = level_of(namespace.labels, ENFORCE_LABEL)
    if not level and not is_administrator:
        level = view.cluster.spec.default_pod_security
    return "" if level == PRIVILEGED else level


def violations_of(cluster: Cluster, row: Checked, level: str) -> list[str]:
    if not level:
        return []
    if isinstance(row, Volume):
        return volume_violations(row.spec, level)
    if isinstance(row, Network):
        return violations(ServiceSpec(), level, [row.spec])
    spec = _spec(row)
    networks = [net.spec for one in spec.task.networks for net in cluster.networks(one.network)]
    stack = cluster.namespaces.of_object(row)
    scope = Scope(cluster, stack, row.spec.name)
    volumes = [one.spec for source in mounted_volumes(spec.task) for one in scope.volumes(source)]
    mounts = list(bind_mounts(spec.task))
    if any(stack_of(mount.source) for mount in mounts):
        mounts += _stack_mounts(cluster, row.stack_id)
    root = project_root(_namespace(cluster, row))
    return violations(spec, level, networks, volumes, root=root, stack_mounts=mounts)


def _stack_mounts(cluster: Cluster, stack_id: str) -> Iterator[Mount]:
    """Yield the bind mounts that a stack declares once the transaction is committed."""
    for name in ("services", "cron_jobs"):
        table = cluster.tx.table(name)
        stored = cluster.view.table(name).by("stack_id", stack_id)
        created = (row for old, row in table.written() if not old and row.stack_id == stack_id)
        for row in filter(None, (*(table.find(one.id) for one in stored), *created)):
            is_run = isinstance(row, Service) and (row.cron_job_id or is_one_off(row))
            if not (row.removing or is_run):
                yield from bind_mounts(_spec(row).task)


def _check(cluster: Cluster, row: Checked, *, is_administrator: bool) -> str:
    """Return the level that an object is admitted under. Raises PermissionDenied."""
    namespace, name = _namespace(cluster, row), row.spec.name
    level = _enforced(cluster, row, is_administrator=is_administrator)
    if found := violations_of(cluster, row, level):
        raise PermissionDenied(
            f'{name} violates PodSecurity "{level}:latest": {"; ".join(found)}',
            remedy=f"change it, or ask a cluster administrator to set the label {ENFORCE_LABEL} "
            f"of namespace {namespace.name!r} to a weaker level",
        )
    warned = level_of(namespace.labels, WARN_LABEL)
    if found := violations_of(cluster, row, warned):
        warn(POD_SECURITY_WARNED(name, level=warned, violations_text="; ".join(found)))
    return level


def _check_labels(cluster: Cluster, old: Stack, stack: Stack, *, is_administrator: bool) -> None:
    if old.labels == stack.labels:
        return
    _validate_labels(old, stack)
    before, after = level_of(old.labels, ENFORCE_LABEL), level_of(stack.labels, ENFORCE_LABEL)
    if not is_administrator:
        floor = before or cluster.view.cluster.spec.default_pod_security
        # An explicit "privileged" would also exempt the namespace from a later default.
        opts_out = after == PRIVILEGED != before
        if before != after and (is_weaker(after, floor) or opts_out):
            raise _weakened(stack, ENFORCE_LABEL)
        if is_weaker(level_of(stack.labels, WARN_LABEL), level_of(old.labels, WARN_LABEL)):
            raise _weakened(stack, WARN_LABEL)
    if before and not after:  # applying a manifest without the label is enough for that
        warn(f"namespace {stack.name!r}: label {ENFORCE_LABEL}={before} is removed")
    if is_weaker(before, after):
        _warn_of_existing(cluster, stack, after)


def _validate_labels(old: Stack, stack: Stack) -> None:
    for key, value in sorted(stack.labels.items()):
        if old.labels.get(key) != value:
            error, warning = label_problem(key, value)
            if error:
                raise InvalidInput(f"namespace {stack.name!r}: {error}", remedy="correct the label")
            if warning:
                warn(f"namespace {stack.name!r}: {warning}")


def _weakened(stack: Stack, label: str) -> PermissionDenied:
    return PermissionDenied(
        f"namespace {stack.name!r}: only a cluster administrator may weaken or remove {label}",
        remedy="keep the label as it is, or set a stricter level",
    )


def _warn_of_existing(cluster: Cluster, stack: Stack, level: str) -> None:
    """Warn about existing workloads that violate a new level and keep running."""
    view = cluster.view
    rows: list[Workload] = [*view.services, *view.cron_jobs]
    for row in rows:
        if row.removing or cluster.namespaces.of_object(row) != stack.name:
            continue
        found = violations_of(cluster, row, level)
        nodes = (view.nodes.find(task.node_id) for task in view.tasks.by("service_id", row.id))
        if any(map(runs_host_processes, filter(None, nodes))):
            found.append("runs as a host process")
        if found:
            warn(
                f"existing workload {row.spec.name} keeps running but violates PodSecurity "
                f'"{level}:latest": {"; ".join(found)}'
            )
