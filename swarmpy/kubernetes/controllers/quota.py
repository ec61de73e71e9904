"""Applies ResourceQuotas to pods.

Pods are not stored, so their usage is computed from the native services of the namespace. A
workload gets as many replicas as fit, and never loses the ones that it already has.
"""

from collections.abc import Iterable, Iterator, Sequence

from swarmpy.core.model.kubernetes.kubernetes_index import label_term, section_at
from swarmpy.core.model.kubernetes.kubernetes_object import Object, key_of
from swarmpy.core.model.requests import effective_task_spec, limits_of, reservations_of
from swarmpy.core.model.service import (
    AUTOSCALABLE_MODES,
    desired_replicas,
    is_bare,
    is_job,
    is_job_finished,
    resize,
)
from swarmpy.core.model.task import is_terminated
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.controllers.stored import content, native_service, pod_template
from swarmpy.kubernetes.machinery.admission import (
    Usage,
    apply_limit_ranges,
    check_quota,
    quota_usage,
)
from swarmpy.kubernetes.machinery.quantity import add_quantities, format_quantity, parse_quantity
from swarmpy.manager.kubernetes.derived import Part, owners_of
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.pb.objects_pb2 import CronJob, KubernetesObject, Service, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import Resources
from swarmpy.store.view import View

Pods = tuple[Object, int]
"""A pod, and how many of it there are."""


def limit_to_quota(
    row: KubernetesObject, spec: ServiceSpec, objects: ObjectSet, *, is_new_template: bool
) -> tuple[bool, str]:
    """Lower the size of `spec` to what the quotas allow.

    Return whether the spec can be applied, and why it was not granted in full, or "".
    """
    quotas = [content(one) for one in objects.list("", "ResourceQuota", row.namespace)]
    if not quotas:
        return True, ""
    current = native_service(row, objects)
    has = 0 if current is None else pod_count(current, _tasks(current, objects))
    wanted = _wanted_pods(spec, objects)
    is_finished = current is not None and not has and (is_job(current) or is_bare(current))
    most = max(wanted, spec.autoscale.max_replicas)
    if not is_new_template and (most <= has or is_finished):
        return True, ""
    pod = pod_of(spec.task, section_at(pod_template(content(row)), ("spec",)))
    others = list(pods_in(row.namespace, objects, before=row))
    fits, shortage = min(_capacity(quota, others, pod, most) for quota in quotas)
    if is_new_template and fits < min(has, wanted):
        return False, shortage
    granted, mode = max(fits, has), spec.WhichOneof("mode")
    if spec.HasField("autoscale") and granted:
        spec.autoscale.max_replicas = min(spec.autoscale.max_replicas, granted)
        spec.autoscale.min_replicas = min(spec.autoscale.min_replicas, granted)
    if granted >= wanted:
        return True, ""
    if granted and mode in AUTOSCALABLE_MODES:
        resize(spec, granted)
    elif granted and mode == "replicated_job":
        spec.replicated_job.parallelism = granted
    else:
        return not is_new_template and not has and mode not in AUTOSCALABLE_MODES, shortage
    return True, shortage


def pods_in(namespace: str, objects: ObjectSet, before: KubernetesObject | None) -> Iterator[Pods]:
    """Yield the pods that count toward a namespace's quotas, except those of `before`.

    Workloads that are derived together do not see each other's services yet. The pods that
    other workloads in the write still need are therefore counted if they sort before this one.
    """
    view = objects.view
    own = None if before is None else native_service(before, objects)
    counts: dict[str, int] = {}
    for stack in view.stacks.by("name", namespace):
        for service in services_in(view, stack.id):
            if service.removing or (own is not None and service.id == own.id):
                continue
            counts[service.id] = pod_count(service, _tasks(service, objects))
            if not owners_of(view, Part("service", service.spec.name)):  # nothing caps its maximum
                counts[service.id] = max(counts[service.id], service.spec.autoscale.max_replicas)
            yield pod_of_workload(service, objects.view), counts[service.id]
    ranges = [content(one) for one in objects.list("", "LimitRange", namespace)]
    for row in objects.find(label_term(namespace, "")):
        is_earlier = before is None or key_of(row) < key_of(before)
        if is_earlier and row.kind != "CronJob" and key_of(row) in objects.written:
            found = native_service(row, objects)
            spec = content(row)["spec"]
            wanted = spec.get("replicas", spec.get("parallelism", 1))
            if (needed := wanted - counts.get(found.id if found else "", 0)) > 0:
                try:
                    pod_spec = apply_limit_ranges(pod_template(content(row))["spec"], ranges)
                except PermissionDenied:
                    continue  # It gets no pods.
                yield {"apiVersion": "v1", "kind": "Pod", "spec": pod_spec}, needed


def services_in(view: View, stack_id: str) -> list[Service]:
    """Return a stack's services, including those of one-off tasks, which its index leaves out."""
    one_offs = (row for row in view.services.by("one_off", "yes") if row.stack_id == stack_id)
    return [*view.services.by("stack_id", stack_id), *one_offs]


def pod_usage(quota: Object, pods: Iterable[Pods]) -> Usage:
    """Return what pods use of each resource that a quota limits."""
    hard = quota["spec"].get("hard", {})
    usages = [(quota_usage(quota, [pod]), count) for pod, count in pods]
    return {
        name: format_quantity(
            sum((parse_quantity(one[name]) * count for one, count in usages), parse_quantity(0)),
            limit,
        )
        for name, limit in hard.items()
    }


def pod_count(service: Service, tasks: Sequence[Task]) -> int:
    """Return how many pods of a service count toward a quota."""
    if is_bare(service):
        return int(not tasks or not all(map(is_terminated, tasks)))
    if service.spec.HasField("replicated_job"):
        job = service.spec.replicated_job
        return (
            0
            if is_job_finished(service)
            else min(job.parallelism or job.completions, job.completions)
        )
    replicas = desired_replicas(service)
    return sum(not is_terminated(task) for task in tasks) if replicas is None else replicas


def pod_of(task: TaskSpec, template: Object) -> Object:
    """Return a Pod with a task's resources, and with the template's fields that scopes select."""
    scoped = ("priorityClassName", "activeDeadlineSeconds", "affinity")
    spec = {key: template[key] for key in scoped if key in template}
    spec["containers"] = [_container(task, one) for one in task.containers]
    spec["initContainers"] = [_container(task, one) for one in task.init_containers]
    if task.HasField("reservations"):  # they are shown as those of the first container
        spec["resources"] = {"requests": _quantities(reservations_of(task))}
        for first in spec["containers"][:1]:
            own = first["resources"]["requests"]
            for name, amount in _quantities(task.reservations).items():
                own[name] = add_quantities(amount, own.get(name, 0))
    return {"apiVersion": "v1", "kind": "Pod", "spec": spec}


def pod_of_workload(row: Service | CronJob, view: View) -> Object:
    """Return the Pod of a native workload, with the template of the object that owns it."""
    owners = owners_of(
        view, Part("service" if isinstance(row, Service) else "cron job", row.spec.name)
    )
    template = next((pod_template(content(one)) for one in owners if one.json), {})
    return pod_of(effective_task_spec(row), template.get("spec", {}))


def _container(task: TaskSpec, container: ContainerSpec) -> Object:
    requests, limits = _quantities(container.reservations), _quantities(limits_of(task, container))
    return {"name": container.name, "resources": {"requests": requests, "limits": limits}}


def _quantities(resources: Resources) -> Usage:
    amounts = {
        "cpu": (parse_quantity(f"{resources.nano_cpus}n"), "1"),
        "memory": (parse_quantity(resources.memory_bytes), "1Mi"),
        "ephemeral-storage": (parse_quantity(resources.disk_bytes), "1Mi"),
    }
    return {name: format_quantity(*pair) for name, pair in amounts.items() if pair[0]}


def _tasks(service: Service, objects: ObjectSet) -> Sequence[Task]:
    is_sized = service.spec.WhichOneof("mode") in AUTOSCALABLE_MODES
    return () if is_sized else objects.view.tasks.by("service_id", service.id)


def _wanted_pods(spec: ServiceSpec, objects: ObjectSet) -> int:
    if spec.HasField("global"):
        return len(objects.view.nodes)
    return pod_count(Service(spec=spec), ())


def _capacity(quota: Object, others: Sequence[Pods], pod: Object, most: int) -> tuple[int, str]:
    """Return how many pods fit beside the others, up to `most`, and why the next one does not."""
    used, each = pod_usage(quota, others), quota_usage(quota, [pod])
    fits = most
    for name, limit in quota["spec"].get("hard", {}).items():
        if size := parse_quantity(each[name]):
            fits = min(fits, max(0, (parse_quantity(limit) - parse_quantity(used[name])) // size))
    for count in (0, fits):
        try:
            check_quota(quota, pod_usage(quota, [*others, (pod, count)]), pod)
        except PermissionDenied as error:
            return count, f"pods are forbidden: {error.message}"
    return fits, ""
