"""The rules of PUT and PATCH requests that the CLI's writes do not have."""

from collections.abc import Iterator
from contextlib import contextmanager

from swarmpy.errors import Conflict, NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.machinery.errors import Cause, InvalidObject, UndecodableObject, invalid
from swarmpy.kubernetes.update.resource import Preconditions, ResourcePath
from swarmpy.kubernetes.update.writer import Writer

CREATED_BY_PUT = frozenset({
    "ClusterRole", "ClusterRoleBinding", "Endpoints", "Event", "Lease", "LimitRange", "Role",
    "RoleBinding", "Service",
})  # fmt: skip
NEEDS_VERSION = frozenset({"CustomResourceDefinition", "Lease", "PodDisruptionBudget"})
"""Kinds that cannot be replaced unconditionally. Neither can custom resources."""


async def put(writer: Writer, resource: ResourcePath, replacement: Object) -> Object:
    """Replace an object, or create it if Kubernetes does so for its kind."""
    kind = resource.kind

    def replaced(_current: Object) -> Object:
        needs_version = kind.custom_versions or kind.name in NEEDS_VERSION
        if needs_version and not Preconditions.of(replacement).resource_version:
            cause = invalid("metadata.resourceVersion", 0, "must be specified for an update")
            names = {"apiVersion": kind.api_version, "kind": kind.plural}
            raise InvalidObject.from_causes(replacement | names, [cause])
        return replacement

    try:
        return await writer.change(replaced)
    except NotFound:
        if kind.name not in CREATED_BY_PUT or kind.custom_versions or resource.subresource:
            raise
    if uid := Preconditions.of(replacement).uid:
        raise Conflict(f"the object with uid {uid!r} does not exist", remedy="omit the uid")
    metadata = {"name": resource.name, **replacement.get("metadata", {})}
    return await writer.create(replacement | {"metadata": metadata})


@contextmanager
def patch_errors() -> Iterator[None]:
    """Report a patched object that cannot be decoded as an invalid patch, with status 422."""
    try:
        yield
    except UndecodableObject as error:
        refusal = InvalidObject(f"the patch is invalid: {error.message}", remedy=error.remedy)
        refusal.causes = [Cause("patch", "FieldValueInvalid", error.message)]
        raise refusal from error
