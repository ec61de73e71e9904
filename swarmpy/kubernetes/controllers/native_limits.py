"""LimitRange and ResourceQuota admission for native objects, such as those of a Compose file.

It compares a namespace before and after a transaction, and refuses only what increases the usage.
The pods of a Kubernetes workload that the transaction derives are fitted by `limit_to_quota`.
"""

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from fractions import Fraction
from functools import partial
from typing import Any, Final

from swarmpy.core.model.kubernetes.kubernetes_object import Object, key_of
from swarmpy.core.model.service import (
    GLOBAL,
    GLOBAL_JOB,
    NO_STACK,
    is_job_finished,
    kind_of,
    mode_of,
)
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.standby.quota import PoolLimit, growth_limits, with_pools_of_class
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.controllers.quota import (
    Pods,
    pod_count,
    pod_of_workload,
    pod_usage,
    services_in,
)
from swarmpy.kubernetes.controllers.stored import content
from swarmpy.kubernetes.machinery.admission import (
    STORAGE,
    Usage,
    check_increase,
    check_pod_limits,
    check_specified,
    claimed_bytes,
    limit_items,
    quota_usage,
    with_pools,
)
from swarmpy.kubernetes.machinery.quantity import add_quantities, parse_quantity
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.kubernetes.derived import KIND_OF_TABLE, Part, owners_of, parts_written_by
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.pb.objects_pb2 import CronJob, LoadBalancer, ResourceDefaults, Service, Volume
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

FIELDS: Final = {
    "cpu": ("nano_cpus", 10**9),
    "memory": ("memory_bytes", 1),
    "ephemeral-storage": ("disk_bytes", 1),
}
"""Resource name -> its field of `Resources`, and that field's value for a quantity of 1."""
AMOUNT_MAX: Final = 2**63 - 1
KINDS: Final = {
    "cron_jobs": "CronJob",
    "routes": "Ingress",
    "network_policies": "NetworkPolicy",
    "accounts": "ServiceAccount",
    "configs": "ConfigMap",
    "secrets": "Secret",
    "volumes": "PersistentVolumeClaim",
}
"""Table -> the kind that its objects count as. Services and load balancers depend on their spec."""
API_VERSIONS: Final = {
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"), "apps/v1"),
    **dict.fromkeys(("Job", "CronJob"), "batch/v1"),
    **dict.fromkeys(("Ingress", "NetworkPolicy"), "networking.k8s.io/v1"),
    **dict.fromkeys(("ServiceAccount", "ConfigMap", "Secret", "PersistentVolumeClaim"), "v1"),
    **dict.fromkeys(("Service", "ReplicationController"), "v1"),
}
"""The kinds that native objects can count as, apart from Pod."""


def resource_defaults(view: View, namespace: str) -> ResourceDefaults:
    """Return the defaults for containers. As in Kubernetes, the first LimitRange wins."""
    defaults = ResourceDefaults()
    for item in reversed(limit_items(_stored(view, "LimitRange", namespace), "Container")):
        for key, target in (
            ("default", defaults.limits),
            ("defaultRequest", defaults.reservations),
        ):
            for name, (field, unit) in FIELDS.items():
                if amount := math.ceil(parse_quantity(item.get(key, {}).get(name, 0)) * unit):
                    setattr(target, field, max(0, min(amount, AMOUNT_MAX)))
    return defaults


def check_limits(tx: Transaction, namespace: str) -> None:
    """Raise PermissionDenied if `tx` increases a namespace's usage beyond one of its limits."""
    quotas = _stored(tx.view, "ResourceQuota", namespace)
    ranges = _stored(tx.view, "LimitRange", namespace)
    if not quotas and not ranges:
        return
    change = _Change(tx, namespace)
    grown = list(change.grown_workloads())
    for row, (pod, _) in grown:
        if not (isinstance(row, Service) and row.scheduled_at_ms):  # its cron job was checked
            with _refusing(row.spec.name, namespace, "set deploy.resources to fit"):
                check_pod_limits(pod["spec"], ranges)
                for quota in quotas:
                    check_specified(quota, pod)
    if not quotas:
        return
    remedy = "request less, remove something else, or ask a cluster administrator to raise"
    before, after = change.pods(is_after=False), change.pods(is_after=True)
    objects = change.objects(is_after=False), change.objects(is_after=True)
    names = ", ".join(row.spec.name for row, _ in grown if isinstance(row, Service))
    if objects[1][-1] != objects[0][-1]:
        remedy = f"a volume with a standby counts twice its pool_size (default 1G); {remedy}"
    for quota in quotas:
        with _refusing(names or f"namespace {namespace!r}", namespace, remedy):
            used = _usage(quota, [pods for _, pods in before], objects[0])
            check_increase(
                quota, used, used, _usage(quota, [pods for _, pods in after], objects[1])
            )
        for row, run in grown:
            if isinstance(row, CronJob):
                others = [pods for service, pods in after if not service.cron_job_id]
                with _refusing(f"a run of {row.spec.name}", namespace, remedy):
                    check_increase(quota, pod_usage(quota, others), {}, pod_usage(quota, [run]))


def volumes_and_services(view: View, namespace: str) -> tuple[list[Volume], list[Service]]:
    stored = _Change(Transaction(view), namespace)
    return stored.rows("volumes", is_after=False), stored.rows("services", is_after=False)


def pool_limits(view: View, namespace: str) -> dict[str, PoolLimit]:
    """Return by volume id what the namespace's smallest storage quota means for its pools."""
    quotas = [
        (parse_quantity(quota["spec"]["hard"][STORAGE]), quota["metadata"]["name"], quota)
        for quota in _stored(view, "ResourceQuota", namespace)
        if STORAGE in quota["spec"].get("hard", {})
        and not quota["spec"].keys() & {"scopes", "scopeSelector"}  # these select only pods
    ]
    if not quotas:
        return {}
    (hard, name, quota), (volumes, services) = min(quotas), volumes_and_services(view, namespace)
    claims = _stored(view, "PersistentVolumeClaim", namespace)
    objects = with_pools(namespace, claims, volumes, services)
    free_bytes = min(int(hard - parse_quantity(quota_usage(quota, objects)[STORAGE])), AMOUNT_MAX)
    limits = growth_limits(volumes, claimed_bytes(namespace, objects), free_bytes)
    excess = with_pools_of_class(volumes) if free_bytes < 0 else set()
    return {key: PoolLimit(limits.get(key, 0), name, key in excess) for key in {*limits, *excess}}


@contextmanager
def _refusing(subject: str, namespace: str, remedy: str) -> Iterator[None]:
    try:
        yield
    except PermissionDenied as error:
        raise PermissionDenied(
            f"{subject}: {error.message}",
            remedy=f"{remedy} the limits: swarmpy kubectl describe limitrange,quota -n {namespace}",
        ) from error


def _stored(view: View, kind: str, namespace: str) -> list[Object]:
    return [content(row) for row in ObjectSet(view).list("", kind, namespace)]


def _usage(quota: Object, pods: Sequence[Pods], objects: Sequence[Object]) -> Usage:
    counts = quota_usage(quota, objects)
    return {
        name: add_quantities(amount, counts[name]) if parse_quantity(counts[name]) else amount
        for name, amount in pod_usage(quota, pods).items()
    }


class _Change:
    """The objects of one namespace, before and after a transaction."""

    def __init__(self, tx: Transaction, namespace: str) -> None:
        self._tx = tx
        self._view = tx.view
        self._namespace = namespace
        self._derived = parts_written_by(tx)
        stacks = (*tx.view.stacks.by("name", namespace), *(row for _, row in tx.stacks.written()))
        self._stack_ids = {stack.id for stack in stacks if stack.name == namespace}
        if namespace == NO_STACK:
            self._stack_ids.add("")

    def grown_workloads(self) -> Iterator[tuple[Service | CronJob, Pods]]:
        """Yield the written workloads that get more or larger pods, with those pods."""
        for table in ("services", "cron_jobs"):
            for old, row in self._tx.table(table).written():
                if row.stack_id in self._stack_ids and not self._is_derived(table, row):
                    pods = self._pods(row, is_written=True)
                    if _grows(old and self._pods(old, is_written=True), pods):
                        yield row, pods

    def pods(self, *, is_after: bool) -> list[tuple[Service, Pods]]:
        """Return each service with its pods. Derived ones count as they are afterwards."""
        written = {row.id for _, row in self._tx.services.written()}
        rows = [
            row
            for is_derived in (False, True)
            for row in self.rows("services", is_after=is_after or is_derived)
            if self._is_derived("services", row) == is_derived
        ]
        return [(row, self._pods(row, is_written=row.id in written)) for row in rows]

    def objects(self, *, is_after: bool) -> list[Object]:
        """Return the stored objects that native ones count as, the native ones, and the pools."""
        writer = self._tx.kubernetes_objects
        written: dict[str, Any] = {key_of(row): None for row in writer.removed()}
        written |= {key_of(row): None if row.tombstone else row for _, row in writer.written()}
        stored = ObjectSet(self._view, written if is_after else {})
        found = [
            content(row) if kind in {"Service", "PersistentVolumeClaim"} else _object(kind)
            for kind, version in API_VERSIONS.items()
            for row in stored.list(version.rpartition("/")[0], kind, self._namespace)
        ]
        for table in ("services", "load_balancers", *KINDS):
            for row in {name_of(row): row for row in self.rows(table, is_after=is_after)}.values():
                if not (self._has_owner(table, row) or (is_after and self._is_derived(table, row))):
                    found += _objects_of(table, row)
        volumes, services = (self.rows(name, is_after=is_after) for name in ("volumes", "services"))
        return with_pools(self._namespace, found, volumes, services)

    def rows(self, table: str, *, is_after: bool) -> list[Any]:
        in_stack = partial(self._view.table(table).by, "stack_id")
        if table == "services":
            in_stack = partial(services_in, self._view)
        rows = [row for stack_id in self._stack_ids for row in in_stack(stack_id)]
        if is_after:
            writer = self._tx.table(table)
            current = [
                *(writer.find(row.id) for row in rows),
                *(row for _, row in writer.written()),
            ]
            rows = [
                *{
                    row.id: row for row in current if row and row.stack_id in self._stack_ids
                }.values()
            ]
        return [row for row in rows if not getattr(row, "removing", False)]

    def _is_derived(self, table: str, row: Any) -> bool:
        return Part(KIND_OF_TABLE[table], name_of(row)) in self._derived

    def _has_owner(self, table: str, row: Any) -> bool:
        return bool(owners_of(self._view, Part(KIND_OF_TABLE[table], name_of(row))))

    def _pods(self, row: Service | CronJob, *, is_written: bool) -> Pods:
        """Return the most pods that a service, or one run of a cron job, can have.

        The maximum of a Kubernetes workload's autoscaler follows the room that is left, so it
        counts only if a native command writes the service.
        """
        service = row if isinstance(row, Service) else Service(spec=row.spec.job)
        if row.removing or is_job_finished(service):
            count = 0
        elif mode_of(service) in {GLOBAL, GLOBAL_JOB}:
            constraints = service.spec.task.placement.constraints
            count = sum(matches(constraints, node) for node in self._view.nodes)
        else:
            tasks = (
                self._view.tasks.by("service_id", row.id) if service.spec.HasField("bare") else ()
            )
            count = pod_count(service, tasks)
            if is_written or not self._has_owner("services", service):
                count = max(count, service.spec.autoscale.max_replicas)
        return pod_of_workload(row, self._view), count


def _grows(old: Pods | None, new: Pods) -> bool:
    """Return whether there are more pods, or a request or limit is raised, set or removed."""
    if old is None or not new[1] or new[1] > old[1]:
        return bool(new[1])
    before, after = _amounts(old[0]), _amounts(new[0])
    return len(after) > len(before) or any(
        previous.keys() != current.keys() or any(current[key] > previous[key] for key in current)
        for previous, current in zip(before, after, strict=False)
    )


def _amounts(pod: Object) -> list[dict[tuple[str, str], Fraction]]:
    """Return the requests and limits of each container."""
    return [
        {
            (kind, name): parse_quantity(amount)
            for kind, amounts in container["resources"].items()
            for name, amount in amounts.items()
        }
        for container in (*pod["spec"]["containers"], *pod["spec"]["initContainers"])
    ]


def _objects_of(table: str, row: Any) -> Iterator[Object]:
    """Yield what the Kubernetes API shows for a native object, as far as quotas read it."""
    if isinstance(row, LoadBalancer):
        yield _service(
            [port.published for port in row.spec.ports if port.published or port.publish]
        )
    elif isinstance(row, Service):
        if kind_of(row) in API_VERSIONS and not row.cron_job_id:
            yield _object(kind_of(row))
        ports = (*row.spec.endpoint.ports, *row.spec.endpoint.loopback_ports)
        if published := [port.published for port in ports if port.mode != PUBLISH_MODE_ROUTED]:
            yield _service(published)
    else:
        yield _object(KINDS[table])


def _service(published: Sequence[int]) -> Object:
    """`published` has a 0 for each port that is assigned automatically."""
    kind = "LoadBalancer" if any(published) else "NodePort" if published else "ClusterIP"
    return {**_object("Service"), "spec": {"type": kind, "ports": [{} for _ in published]}}


def _object(kind: str) -> Object:
    return {"apiVersion": API_VERSIONS[kind], "kind": kind}
