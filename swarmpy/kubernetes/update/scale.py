"""The scale subresource of workloads and custom resources."""

from collections.abc import Callable

from swarmpy.core.model.kubernetes.kubernetes_object import REPLICAS_PATH
from swarmpy.core.validation.errors import REPLICAS_MAX
from swarmpy.errors import NotFound
from swarmpy.kubernetes.decode.load import UnknownFields
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import selector_text
from swarmpy.kubernetes.encode.kind import ResourceType, ScalePaths
from swarmpy.kubernetes.encode.metadata import omit_empty
from swarmpy.kubernetes.machinery.errors import InvalidObject, UndecodableObject, invalid
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.kubernetes.update.prepare import report_unknown_fields

METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
HAS_REPLICAS = frozenset({"Deployment", "ReplicaSet", "ReplicationController", "StatefulSet"})
SCALABLE = HAS_REPLICAS | {"DaemonSet", "Job"}
"""Kinds that are services. Whether a particular one can be scaled depends on its mode."""
_TYPE = {"kind": "Scale", "apiVersion": "autoscaling/v1"}


def scale_paths_of(kind: ResourceType, obj: Object) -> ScalePaths:
    """Return the fields behind an object's scale subresource. Raises NotFound if it has none."""
    if not kind.custom_versions and kind.name in SCALABLE:
        return ScalePaths(REPLICAS_PATH, "status.replicas", "")
    for version in (kind.custom_versions.get(obj["apiVersion"]), *kind.custom_versions.values()):
        if version and version.scale:
            return version.scale
    raise NotFound(f"a {kind.name} has no scale subresource")


def scale_of(kind: ResourceType, obj: Object) -> Object:
    """Return the scale subresource of an object. Raises NotFound if its kind has none."""
    paths = scale_paths_of(kind, obj)
    wanted, actual = get_path(obj, paths.replicas), get_path(obj, paths.status_replicas)
    selector = get_path(obj, paths.selector) if kind.custom_versions else selector_text(obj)
    return {
        **_TYPE,
        "metadata": {name: obj["metadata"][name] for name in METADATA if name in obj["metadata"]},
        "spec": {"replicas": wanted or 0},
        "status": {"replicas": actual or 0, **omit_empty(selector=selector)},
    }


def requested_replicas(
    scale: Object, unknown_fields: UnknownFields, warn: Callable[[str], object]
) -> int:
    """Return the replica count of a submitted Scale. Raises InvalidInput."""
    spec = scale.get("spec", {})
    unknown = sorted(scale.keys() - {"apiVersion", "kind", "metadata", "spec", "status"})
    unknown += [f"spec.{name}" for name in spec if name != "replicas"]
    report_unknown_fields(unknown, unknown_fields, warn)
    replicas = spec.get("replicas", 0)
    expected = f"expected a whole number from 0 to {REPLICAS_MAX}"
    if type(replicas) is not int:
        raise UndecodableObject(f"spec.replicas: found {replicas!r}, {expected}")
    if not 0 <= replicas <= REPLICAS_MAX:
        cause = invalid("spec.replicas", replicas, expected)
        raise InvalidObject.from_causes(scale | _TYPE, [cause])
    return replicas
