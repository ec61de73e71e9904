"""Derives the service or cron job of a workload.

As in Kubernetes, only a change of the pod template replaces pods. Priority classes, LimitRanges and
references are therefore resolved when the template changes, and kept until it changes again.
"""

import copy
import hashlib
import json
from collections.abc import Iterator
from dataclasses import replace

from swarmpy.core.auth.service_accounts import DEFAULT_ACCOUNT, drop_account_files, file_keys
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import (
    POD_UID_ANNOTATION,
    TEMPLATE_ANNOTATION,
    Object,
    display_name,
)
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.references import required_files
from swarmpy.core.model.service import JOB_MODES
from swarmpy.core.model.task import is_terminated
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.controllers.policies import add_policies, selecting
from swarmpy.kubernetes.controllers.quota import limit_to_quota
from swarmpy.kubernetes.controllers.restrictions import is_from_before_upgrade
from swarmpy.kubernetes.controllers.stored import (
    any_priority,
    applied_spec,
    content,
    decoded,
    native_service,
    pod_template,
)
from swarmpy.kubernetes.controllers.volume_matching import find_volume
from swarmpy.kubernetes.controllers.volumes import is_bound
from swarmpy.kubernetes.decode.context import PriorityClass
from swarmpy.kubernetes.decode.pod.placement import BUILT_IN_CLASSES, DEFAULT_CLASS
from swarmpy.kubernetes.decode.request import add_undeclared_ports
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.kubernetes.machinery.admission import apply_limit_ranges
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec, TaskSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED

SCHEDULING = "scheduling.k8s.io"
FAILED_CREATE = "FailedCreate"
FILE_TABLES = {"ConfigMap": ("config", "configs"), "Secret": ("secret", "secrets")}
"""Kind -> its native kind and table."""


def derive_workload(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    """Return the workload's native objects. While a new template waits, the old pods remain."""
    obj, applied = content(row), applied_spec(row, objects)
    template_hash = hash_template(obj)
    is_new_template = applied is None or not (
        template_hash == row.template_hash or _differs_only_in_claims(row, applied)
    )
    if applied is None and row.kind == "Job" and obj["spec"].get("suspend"):
        return Derivation(None, "the job is suspended", "Suspended")
    warnings: tuple[str, ...] = ()
    # `swarmpy apply` may change any field of a Pod, which stands for deleting and creating it.
    is_finished = not (is_new_template and row.lenient) and _is_finished_pod(row, objects)
    if applied is not None and (not is_new_template or is_finished or obj["spec"].get("paused")):
        request = decoded(row).builder.unresolved_request()
        _keep_resolved(_service_spec(request), applied, whole=is_new_template or is_finished)
        template_hash, is_new_template = row.template_hash, False
    else:
        try:
            request = _resolve_template(row, objects)
        except PermissionDenied as error:
            return Derivation(None, f"pods are forbidden: {error.message}", FAILED_CREATE)
        is_strict = not is_from_before_upgrade(row, obj, objects)
        _service_spec(request).task.pod.is_strict = is_strict
        if row.lenient and _lacks_account(row, task := _service_spec(request).task, objects):
            remedy = "to give them one, create the account and run swarmpy rollout restart"
            warnings = (f"{display_name(row)}: {drop_account_files(task)}; {remedy}",)
        if missing := list(dict.fromkeys(_missing_references(row, request.stacks[0], objects))):
            return Derivation(None, "; ".join(missing), FAILED_CREATE)
    spec = _service_spec(request)
    del request.unsized[:]
    _record_source(row, spec, applied if template_hash != hash_template(obj) else None)
    if row.kind != "CronJob":
        add_policies(row, spec, objects)
    if row.kind != "CronJob" and not is_finished:
        _add_target_ports(row, spec, objects, None if is_new_template else applied)
    can_apply, shortage = limit_to_quota(row, spec, objects, is_new_template=is_new_template)
    result = Derivation(request, shortage, FAILED_CREATE, warnings, template_hash=template_hash)
    return result if can_apply else replace(result, request=None)


def hash_template(obj: Object) -> str:
    """Return a hash of the parts of a workload that its tasks are built from."""
    template = pod_template(obj)
    metadata = section_at(template, ("metadata",))
    parts = [template.get("spec"), obj["spec"].get("volumeClaimTemplates")]
    if obj["kind"] != "Pod":  # Labelling or annotating a Pod does not restart it.
        parts += [metadata.get("labels"), metadata.get("annotations")]
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:32]


def _is_finished_pod(row: KubernetesObject, objects: ObjectSet) -> bool:
    """Return whether this is a Pod whose current version has run and ended."""
    service = native_service(row, objects) if row.kind == "Pod" else None
    tasks = [] if service is None else objects.view.tasks.by("service_id", service.id)
    own = [task for task in tasks if service and task.spec_version == service.spec_version]
    return any(task.status.started_at_ms for task in own) and all(map(is_terminated, own))


def _differs_only_in_claims(row: KubernetesObject, applied: ServiceSpec) -> bool:
    """A StatefulSet that adopts orphaned pods may have other settings in its claim templates."""
    if row.kind != "StatefulSet" or not row.template_hash:
        return False
    task = decoded(row).builder.stacks[row.namespace].services[0].task
    template = json.dumps(pod_template(content(row)), sort_keys=True)
    return applied.annotations.get(TEMPLATE_ANNOTATION) == template and (
        set(mounted_volumes(task)) == set(mounted_volumes(applied.task))
    )


def _service_spec(request: ApplyObjectsRequest) -> ServiceSpec:
    stack = request.stacks[0]
    return stack.cron_jobs[0].job if stack.cron_jobs else stack.services[0]


def _record_source(row: KubernetesObject, spec: ServiceSpec, kept: ServiceSpec | None) -> None:
    """Annotate a spec with its pod template as written, or with that of the `kept` spec."""
    if row.kind == "Pod":
        spec.annotations[POD_UID_ANNOTATION] = row.id
    elif kept is None:
        spec.annotations[TEMPLATE_ANNOTATION] = json.dumps(
            pod_template(content(row)), sort_keys=True
        )
    elif TEMPLATE_ANNOTATION in kept.annotations:
        spec.annotations[TEMPLATE_ANNOTATION] = kept.annotations[TEMPLATE_ANNOTATION]


def _keep_resolved(spec: ServiceSpec, applied: ServiceSpec, *, whole: bool) -> None:
    """Copy what was resolved when the template was applied, or the `whole` template."""
    if whole:
        spec.task.CopyFrom(applied.task)
        spec.endpoint.CopyFrom(applied.endpoint)
        return
    spec.task.labels.clear()
    spec.task.labels.update(applied.task.labels)
    spec.task.pod.is_strict = applied.task.pod.is_strict
    spec.task.priority = applied.task.priority
    spec.task.never_preempts = applied.task.never_preempts
    before = {container.name: container for container in all_containers(applied.task)}
    for container in all_containers(spec.task):
        for field in ("limits", "reservations"):
            if container.name in before and before[container.name].HasField(field):
                getattr(container, field).CopyFrom(getattr(before[container.name], field))


def _resolve_template(row: KubernetesObject, objects: ObjectSet) -> ApplyObjectsRequest:
    """Decode a workload with its priority class and the defaults of its namespace's LimitRanges.

    Raises:
        PermissionDenied: its pods would violate a LimitRange, or name an unknown priority class.
    """
    obj = content(row)
    priorities = _priorities(obj, objects)
    ranges = [content(one) for one in objects.list("", "LimitRange", row.namespace)]
    if not ranges and not priorities:
        return decoded(row).builder.unresolved_request()
    if ranges:
        obj = copy.deepcopy(obj)
        template = pod_template(obj)
        template["spec"] = apply_limit_ranges(template["spec"], ranges)
    return decode_object(obj, priorities).builder.unresolved_request()


def _priorities(obj: Object, objects: ObjectSet) -> dict[str, PriorityClass]:
    """Return the class that a workload's pods use, under the name that they look it up by."""
    name = next(iter(any_priority(obj)), DEFAULT_CLASS)
    if name in BUILT_IN_CLASSES:
        return {name: BUILT_IN_CLASSES[name]}
    if name == DEFAULT_CLASS:
        classes = map(content, objects.list(SCHEDULING, "PriorityClass", ""))
        defaults = (one for one in classes if one.get("globalDefault"))
        found = min(defaults, key=lambda one: one.get("value", 0), default=None)
    elif (row := objects.get(SCHEDULING, "PriorityClass", "", name)) is not None:
        found = content(row)
    else:
        raise PermissionDenied(f'no PriorityClass with name "{name}" was found')
    if found is None:
        return {}
    return {name: PriorityClass(found.get("value", 0), found.get("preemptionPolicy") == "Never")}


def _missing_references(
    row: KubernetesObject, stack: StackSpec, objects: ObjectSet
) -> Iterator[str]:
    """Yield a message for each ConfigMap, Secret, key, account or claim that the pods wait for."""
    task = (stack.cron_jobs[0].job if stack.cron_jobs else stack.services[0]).task
    prefix, own_configs = f"{row.namespace}_", {config.name for config in stack.configs}
    for native_kind, reference in required_files(task):
        kind = "ConfigMap" if native_kind == "config" else "Secret"
        if kind == "ConfigMap" and reference.name in own_configs:
            continue
        name = reference.name.removeprefix(prefix)
        keys = _keys_of(kind, row.namespace, name, objects)
        if keys is None:
            yield f'{kind.lower()} "{name}" not found'
        elif reference.key and reference.key not in keys:
            yield f'{kind.lower()} "{name}" has no key "{reference.key}"'
    if _lacks_account(row, task, objects):
        yield f'serviceaccount "{task.service_account.name}" not found'
    own_volumes = {volume.name for volume in stack.volumes}
    for source in mounted_volumes(task):
        name = source.removeprefix(prefix)
        if source not in own_volumes and (problem := _claim_problem(row.namespace, name, objects)):
            yield f'persistentvolumeclaim "{name}" {problem}'


def _keys_of(kind: str, namespace: str, name: str, objects: ObjectSet) -> set[str] | None:
    """Return the keys of a stored or native ConfigMap or Secret, or None if there is none."""
    if (row := objects.get("", kind, namespace, name)) is not None:
        obj = content(row)
        return {key for field in ("data", "binaryData", "stringData") for key in obj.get(field, ())}
    native_kind, table = FILE_TABLES[kind]
    stored_name = f"{namespace}_{name}"
    native = newest_of(objects.view.table(table).by("family", stored_name))
    if native is None or _is_left_over(native_kind, stored_name, objects):
        return None
    return set(native.spec.entries)


def _lacks_account(row: KubernetesObject, task: TaskSpec, objects: ObjectSet) -> bool:
    """Return whether a task needs the token of an account that does not exist."""
    name = task.service_account.name
    return bool(file_keys(task, None)) and not _has_account(row.namespace, name, objects)


def _has_account(namespace: str, name: str, objects: ObjectSet) -> bool:
    if name == DEFAULT_ACCOUNT or objects.get("", "ServiceAccount", namespace, name) is not None:
        return True
    stored_name = f"{namespace}_{name}"
    is_native = bool(objects.view.accounts.by("name", stored_name))
    return is_native and not _is_left_over("account", stored_name, objects)


def _claim_problem(namespace: str, name: str, objects: ObjectSet) -> str:
    stored_name = f"{namespace}_{name}"
    if (row := objects.get("", "PersistentVolumeClaim", namespace, name)) is not None:
        if row.deleted_at_ms and not objects.view.volumes.by("name", stored_name):
            return "is being deleted"
        return "" if is_bound(row, objects) else "is not bound"
    volume = find_volume(stored_name, objects)
    exists = volume is not None and not volume.claim.released
    return "" if exists and not _is_left_over("volume", stored_name, objects) else "not found"


def _is_left_over(kind: str, name: str, objects: ObjectSet) -> bool:
    """Return whether a native object, which has no stored object, belonged to a deleted one."""
    return bool(objects.view.kubernetes_objects.by("derived", f"{kind}/{name}"))


def _add_target_ports(
    row: KubernetesObject, spec: ServiceSpec, objects: ObjectSet, running: ServiceSpec | None
) -> None:
    """Declare the ports that Services target, because other nodes only reach declared ports.

    Changing the ports replaces the pods. The ports of the `running` spec therefore stay when their
    Service is deleted, and a running bare Pod only gains ports that are published.
    """
    if spec.WhichOneof("mode") in JOB_MODES:
        return
    balancers = [
        balancer
        for service in selecting("Service", row.namespace, spec.task.labels, objects)
        for balancer in decoded(service).builder.stacks[row.namespace].load_balancers
        if running is None or row.kind != "Pod" or any(port.publish for port in balancer.ports)
    ]
    stack = StackSpec(services=[spec], load_balancers=balancers)
    add_undeclared_ports([stack])
    declared = {(port.protocol, port.target) for port in spec.endpoint.ports}
    kept = running.endpoint.ports if running is not None else ()
    added = {
        (port.protocol, port.target)
        for port in (*stack.services[0].endpoint.ports, *kept)
        if port.mode == PUBLISH_MODE_ROUTED
    }
    for protocol, target in sorted(added - declared):
        spec.endpoint.ports.add(protocol=protocol, target=target, mode=PUBLISH_MODE_ROUTED)
