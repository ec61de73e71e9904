"""Checks that an update leaves immutable fields unchanged."""

from collections.abc import Iterator, Mapping
from typing import Any

from swarmpy.kubernetes.machinery.errors import Cause, forbidden, invalid
from swarmpy.kubernetes.machinery.quantity import parse_quantity
from swarmpy.kubernetes.machinery.schema import Object, get_path

MIGRATED = "swarmpy.io/migrated"
"""Marks an object that was rebuilt from native ones. Its immutable fields may be inexact."""

_IMMUTABLE: Mapping[str, str] = {
    **dict.fromkeys(("Deployment", "ReplicaSet", "DaemonSet"), "spec.selector"),
    **dict.fromkeys(("RoleBinding", "ClusterRoleBinding"), "roleRef"),
    "Job": "spec.selector spec.completionMode spec.podFailurePolicy spec.backoffLimitPerIndex"
    " spec.managedBy spec.successPolicy",
    "Secret": "type",
    "PersistentVolume": "spec.volumeMode",
    "StorageClass": "parameters provisioner reclaimPolicy volumeBindingMode",
    "PriorityClass": "value preemptionPolicy",
    "IngressClass": "spec.controller",
    "RuntimeClass": "handler",
    "EndpointSlice": "addressType",
    "ControllerRevision": "data",
    "ResourceQuota": "spec.scopes",
    "CustomResourceDefinition": "spec.group spec.scope spec.names.plural spec.names.kind",
}
_RELEASED_KINDS = frozenset({
    "Pod", "Deployment", "ReplicaSet", "DaemonSet", "StatefulSet", "Job", "Service", "ConfigMap",
    "Secret", "PersistentVolumeClaim", "PersistentVolume", "PriorityClass", "RoleBinding",
    "ClusterRoleBinding",
})  # fmt: skip
"""The kinds with immutable fields that the first release could apply. It enforced none of them."""
_STATEFUL_SET_MUTABLE = (
    "replicas ordinals template updateStrategy revisionHistoryLimit"
    " persistentVolumeClaimRetentionPolicy minReadySeconds"
)
_VOLUME_NON_SOURCE = (
    "capacity accessModes claimRef persistentVolumeReclaimPolicy storageClassName mountOptions"
    " volumeMode nodeAffinity volumeAttributesClassName"
)


def check_update(old: Object, new: Object, *, lenient: bool = False) -> list[Cause]:
    """Return the changes that Kubernetes rejects. Both objects must be defaulted.

    With `lenient`, leave out those that the first release accepted.
    """
    is_migrated = MIGRATED in (get_path(old, "metadata.annotations") or {})
    kind = "" if is_migrated or (lenient and new["kind"] in _RELEASED_KINDS) else new["kind"]
    group = new["apiVersion"].rpartition("/")[0]
    if "." in group and not group.endswith(".k8s.io"):
        kind = ""  # a custom resource may reuse the name of a built-in kind
    causes = list(
        _unchanged(old, new, f"metadata.name metadata.namespace {_IMMUTABLE.get(kind, '')}")
    )
    if get_path(new, "metadata.uid") and get_path(old, "metadata.uid"):
        causes += _unchanged(old, new, "metadata.uid")
    before, after = (set(get_path(one, "metadata.finalizers") or ()) for one in (old, new))
    if get_path(old, "metadata.deletionTimestamp") and after - before:
        detail = "no new finalizers can be added if the object is being deleted"
        causes.append(forbidden("metadata.finalizers", detail))
    if kind in _RULES:
        causes += _RULES[kind](old, new)
    return causes


def _unchanged(old: Object, new: Object, paths: str) -> Iterator[Cause]:
    for path in paths.split():
        if get_path(old, path) != (value := get_path(new, path)):
            yield invalid(path, value, "field is immutable")


def _omit(value: Object, names: str) -> Object:
    return {name: child for name, child in value.items() if name not in names.split()}


def _config(old: Object, new: Object) -> Iterator[Cause]:
    for name in ("immutable", "data", "binaryData") if old.get("immutable") else ():
        if old.get(name) != new.get(name):
            yield forbidden(name, "field is immutable when `immutable` is set")


def _stateful_set(old: Object, new: Object) -> Iterator[Cause]:
    if _omit(old["spec"], _STATEFUL_SET_MUTABLE) != _omit(new["spec"], _STATEFUL_SET_MUTABLE):
        *names, last = (f"'{name}'" for name in _STATEFUL_SET_MUTABLE.split())
        fields = f"{', '.join(names)} and {last}"
        yield forbidden(
            "spec", f"updates to statefulset spec for fields other than {fields} are forbidden"
        )


def _job(old: Object, new: Object) -> Iterator[Cause]:
    if new["spec"].get("completionMode") != "Indexed":
        yield from _unchanged(old, new, "spec.completions")
    before, after = old["spec"]["template"], new["spec"]["template"]
    if old["spec"].get("suspend") and not get_path(old, "status.startTime"):
        scheduling = "affinity nodeSelector tolerations schedulingGates"
        before, after = _omit(before["spec"], scheduling), _omit(after["spec"], scheduling)
    if before != after:
        yield invalid("spec.template", new["spec"]["template"], "field is immutable")


def _pod(old: Object, new: Object) -> Iterator[Cause]:
    def fixed(spec: Object) -> Object:
        lists = ("containers", "initContainers")
        rest = _omit(spec, "activeDeadlineSeconds tolerations schedulingGates")
        return rest | {name: [_omit(one, "image") for one in spec.get(name, ())] for name in lists}

    def tolerations(spec: Object) -> list[Object]:
        return [_omit(one, "tolerationSeconds") for one in spec.get("tolerations", ())]

    before, after = old["spec"], new["spec"]
    if any(one not in tolerations(after) for one in tolerations(before)):
        detail = "existing toleration can not be modified except its tolerationSeconds"
        yield forbidden("spec.tolerations", detail)
    previous, deadline = (one.get("activeDeadlineSeconds") for one in (before, after))
    if previous is not None and (deadline is None or deadline > previous):
        detail = "must be less than or equal to previous value"
        yield invalid("spec.activeDeadlineSeconds", deadline, detail)
    if fixed(before) != fixed(after):
        yield forbidden(
            "spec",
            "pod updates may not change fields other than `spec.containers[*].image`,"
            "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations`"
            " (only additions to existing tolerations)",
        )


def _service(old: Object, new: Object) -> Iterator[Cause]:
    before, after = old["spec"].get("clusterIP"), new["spec"].get("clusterIP")
    if before and after and before != after and new["spec"]["type"] != "ExternalName":
        yield invalid("spec.clusterIPs[0]", [after], "may not change once set")


def _claim(old: Object, new: Object) -> Iterator[Cause]:
    def size(claim: Object) -> Any:
        return parse_quantity(get_path(claim, "spec.resources.requests.storage") or 0)

    mutable = [name for name in ("volumeName", "storageClassName") if name not in old["spec"]]
    if get_path(old, "status.phase") == "Bound":
        mutable += ["resources", "volumeAttributesClassName"]
    if _omit(old["spec"], " ".join(mutable)) != _omit(new["spec"], " ".join(mutable)):
        yield forbidden(
            "spec",
            "spec is immutable after creation except resources.requests and"
            " volumeAttributesClassName for bound claims",
        )
    if size(new) < size(old):
        yield forbidden(
            "spec.resources.requests.storage", "field can not be less than previous value"
        )


def _volume(old: Object, new: Object) -> Iterator[Cause]:
    if _omit(old["spec"], _VOLUME_NON_SOURCE) != _omit(new["spec"], _VOLUME_NON_SOURCE):
        detail = "spec.persistentvolumesource is immutable after creation"
        yield forbidden("spec.persistentvolumesource", detail)
    if "nodeAffinity" in old["spec"]:
        yield from _unchanged(old, new, "spec.nodeAffinity")


_RULES = {
    "ConfigMap": _config,
    "Secret": _config,
    "StatefulSet": _stateful_set,
    "Job": _job,
    "Pod": _pod,
    "Service": _service,
    "PersistentVolumeClaim": _claim,
    "PersistentVolume": _volume,
}
