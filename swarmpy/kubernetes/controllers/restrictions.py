"""Keeps pods, published ports and claims from taking effect without their restrictions.

What is in effect since an earlier release stays so, and `status` reports it. It can be scaled,
restarted and rolled back. Any other change is refused until the restriction is removed.
"""

import json
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.findings.catalogue.kubernetes_routes import (
    RESTRICTION_BLOCKS,
    RESTRICTION_NOT_ENFORCED,
)
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import TEMPLATE_ANNOTATION, Object
from swarmpy.kubernetes.controllers.stored import (
    any_priority,
    applied_spec,
    content,
    decoded,
    is_workload,
    native_name,
    native_service,
    pod_template,
)
from swarmpy.kubernetes.decode.restrictions import refuse_restrictions
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import KubernetesObject

RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
CLAIM = "PersistentVolumeClaim"


def is_from_before_upgrade(row: KubernetesObject, obj: Object, objects: ObjectSet) -> bool:
    """Return whether a workload has run the template of `obj` without `PodOptions.is_strict`."""
    applied = applied_spec(row, objects)
    if applied is None:
        return False
    wanted = _without_restart(pod_template(obj))
    if TEMPLATE_ANNOTATION not in applied.annotations:  # a Pod, or a migrated workload
        return not applied.task.pod.is_strict and (
            row.kind == "Pod" or wanted == _without_restart(pod_template(_stored(row, objects)))
        )
    service = native_service(row, objects)
    revisions = objects.view.revisions.by("service_id", service.id) if service else ()
    return any(
        not spec.task.pod.is_strict
        and _without_restart(json.loads(spec.annotations.get(TEMPLATE_ANNOTATION, "{}"))) == wanted
        for spec in (applied, *(revision.spec for revision in revisions))
    )


def _stored(row: KubernetesObject, objects: ObjectSet) -> Object:
    """Return an object as it was before the current write."""
    return content(objects.view.kubernetes_objects.find(row.id) or row)


def _without_restart(template: Object) -> tuple[Object, Object, Object]:
    annotations = dict(section_at(template, ("metadata", "annotations")))
    annotations.pop(RESTARTED_AT, None)
    return template.get("spec", {}), section_at(template, ("metadata", "labels")), annotations


def _is_in_effect(row: KubernetesObject, objects: ObjectSet) -> bool:
    """Return whether an object has pods, published ports or a volume."""
    view, name = objects.view, native_name(row)
    if row.kind == "Service":
        ports = (port for one in view.load_balancers.by("name", name) for port in one.spec.ports)
        return any(port.publish for port in ports)
    if row.kind == CLAIM:
        return any(not one.removing for one in view.volumes.by("name", name))
    return applied_spec(row, objects) is not None


def with_restrictions(row: KubernetesObject, result: Derivation, objects: ObjectSet) -> Derivation:
    """Return a derivation without what the object's unsupported restrictions would protect."""
    unenforced = decoded(row).unenforced
    if not unenforced or row.kind == "Ingress":
        return result
    name, facts = native_name(row), {"kind": row.kind, "fields": ", ".join(unenforced)}
    if _is_in_effect(row, objects):
        # A volume that exists has its data, wherever that came from.
        is_settled = row.kind == CLAIM
        return result if is_settled else _waiting(result, RESTRICTION_NOT_ENFORCED(name, **facts))
    if row.kind != "Service" or result.request is None:
        effect = "gets no volume" if row.kind == CLAIM else "gets no pods"
        return _waiting(Derivation(), RESTRICTION_BLOCKS(name, effect_text=effect, **facts))
    request = deepcopy(result.request)
    balancer = request.stacks[0].load_balancers[0]
    del balancer.external_addresses[:]
    for port in balancer.ports:
        port.publish, port.published = False, 0
    found = RESTRICTION_BLOCKS(name, effect_text="is not published", **facts)
    return _waiting(replace(result, request=request), found)


def _waiting(result: Derivation, found: Finding) -> Derivation:
    waiting = result.waiting or sentence(found)
    return replace(result, waiting=waiting, warnings=(*result.warnings, found))


def check_change(obj: Object, old: Object, objects: ObjectSet) -> None:
    """Raise InvalidInput if an object in effect gains, or changes under, such a restriction."""
    group, metadata = obj["apiVersion"].rpartition("/")[0], obj["metadata"]
    row = objects.get(group, obj["kind"], metadata["namespace"], metadata["name"])
    if row is None or not (is_workload(row) or (group, row.kind) == ("", "Service")):
        return
    if row.kind == "Service":
        before, after = (section_at(one, ("metadata", "annotations")) for one in (old, obj))
        names = decode_object(obj).unenforced
        is_changed = obj["spec"] != old["spec"] or any(before.get(x) != after.get(x) for x in names)
    else:
        is_changed = _without_restart(pod_template(obj)) != _without_restart(pod_template(old))
        is_changed = is_changed and not is_from_before_upgrade(row, obj, objects)
        names = decode_object(obj, any_priority(obj)).unenforced if is_changed else []
    if is_changed and _is_in_effect(row, objects):
        refuse_restrictions(row.kind, names)
