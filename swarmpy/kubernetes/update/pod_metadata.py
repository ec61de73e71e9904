"""Writes to a pod that is a view of a task. Only its labels and annotations can change."""

from collections.abc import Iterator

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.labels import changes_between
from swarmpy.errors import Conflict, StateConflict
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import Entry
from swarmpy.kubernetes.encode.pods.pod import initial_metadata, pod
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import Cause, InvalidObject, forbidden
from swarmpy.kubernetes.machinery.rules import check_rules
from swarmpy.kubernetes.machinery.validation import prune, require_types
from swarmpy.pb.objects_pb2 import PodMetadata

APPLY_WARNING = (
    "field ownership is not tracked for the pods of a workload: "
    "labels and annotations that a later apply omits are kept"
)


def is_task_view(entry: Entry | None) -> bool:
    """Return whether an entry is a pod that is not, and never was, a stored object."""
    return (
        entry is not None
        and entry.row is None
        and (entry.object["apiVersion"], entry.object["kind"]) == ("v1", "Pod")
        and entry.native_id == entry.object["metadata"]["uid"]
    )


async def change_pod(
    client: Client, cache: ObjectCache, entry: Entry, after: Object, *, dry_run: bool
) -> Object | None:
    """Write the labels and annotations of `after`, and return the pod.

    Return None, and write nothing, if the pod has changed since `cache` was read.

    Raises:
        InvalidInput: another field differs, a label is invalid, or the pod would leave its owner.
    """
    require_types(after)
    causes = check_rules(after, entry.object, is_custom=False)
    if causes := causes or list(_fixed_fields(entry.object, after)):
        raise InvalidObject.from_causes(after, causes)
    swarm, task = ClusterView(cache), cache.tasks[entry.native_id]
    service = cache.services[task.service_id]
    labels, annotations = initial_metadata(swarm, service, task)
    metadata = PodMetadata(
        labels=changes_between(labels, _texts(after, "labels")),
        annotations=changes_between(annotations, _texts(after, "annotations")),
    )
    if (metadata.labels, metadata.annotations) == (task.metadata.labels, task.metadata.annotations):
        return entry.object
    try:
        task = await client.update_task(task.id, metadata, version=task.version, dry_run=dry_run)
    except StateConflict as error:
        if type(error) in {StateConflict, Conflict}:
            return None
        raise
    return pod(swarm, service, task)


def _texts(obj: Object, field: str) -> dict[str, str]:
    return {key: text or "" for key, text in (obj["metadata"].get(field) or {}).items()}


def _fixed_fields(before: Object, after: Object) -> Iterator[Cause]:
    """Both are defaulted first, because typed clients add empty fields and reformat quantities."""
    old, new = (apply_defaults(prune(obj | {"status": {}})) for obj in (before, after))
    detail = "only the labels and annotations of this pod can change"
    if old.get("spec") != new.get("spec"):
        yield forbidden("spec", f"{detail}; change the template of its workload instead")
    for field in ("ownerReferences", "finalizers"):
        if (old["metadata"].get(field) or None) != (new["metadata"].get(field) or None):
            yield forbidden(f"metadata.{field}", detail)
