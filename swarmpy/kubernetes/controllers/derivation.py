"""Selects the derivation for an object's kind."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from swarmpy.kubernetes.controllers.ingress import derive_ingress
from swarmpy.kubernetes.controllers.persistent_volumes import derive_volume
from swarmpy.kubernetes.controllers.policies import derive_autoscaler, derive_budget
from swarmpy.kubernetes.controllers.restrictions import with_restrictions
from swarmpy.kubernetes.controllers.stored import content, decoded, is_workload
from swarmpy.kubernetes.controllers.volumes import derive_claim, with_template_claims
from swarmpy.kubernetes.controllers.workloads import derive_workload
from swarmpy.kubernetes.decode.kinds import KINDS
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import KubernetesObject

HELM_RELEASE = "helm.sh/release.v1"
"""The type of the Secrets in which helm records releases. Pods do not use them."""
_DECODED = frozenset((kind.versions[0].rpartition("/")[0], name) for name, kind in KINDS.items())
_RESOLVERS: Mapping[str, Callable[[KubernetesObject, ObjectSet], Derivation]] = {
    "HorizontalPodAutoscaler": derive_autoscaler,
    "Ingress": derive_ingress,
    "PersistentVolume": derive_volume,
    "PersistentVolumeClaim": derive_claim,
    "PodDisruptionBudget": derive_budget,
}
"""The kinds, other than workloads, whose derivation depends on other objects."""


def derive(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    """Return the native objects of a stored object, or why it has to wait for another one.

    Raises:
        InvalidInput: the object is invalid whatever else exists.
    """
    is_release = row.kind == "Secret" and content(row).get("type") == HELM_RELEASE
    if is_release or (row.group, row.kind) not in _DECODED:
        return Derivation(ApplyObjectsRequest())
    loaded = decoded(row)
    resolve = derive_workload if is_workload(row) else _RESOLVERS.get(row.kind)
    result = resolve(row, objects) if resolve else Derivation(loaded.builder.unresolved_request())
    if row.kind == "StatefulSet":
        result = with_template_claims(row, result, objects)
    result = with_restrictions(row, result, objects)
    return replace(result, warnings=(*loaded.warnings, *result.warnings))
