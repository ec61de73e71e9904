"""A volume in its role as a Kubernetes claim and PersistentVolume.

Deleting a claim or its namespace removes the volume, unless it is retained. It is then *released*:
it keeps its name, node and data, and only a claim of the same namespace and name gets it again.
"""

from swarmpy.core.model.service import NO_STACK
from swarmpy.core.model.volumes import names_of
from swarmpy.pb.objects_pb2 import RECLAIM_POLICY_RETAIN, Stack, Volume
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_RETAIN

BOUND_LABEL = "swarmpy.io/persistent-volume"
"""On the volume of a claim: the name of the PersistentVolume that it is bound to."""
RECLAIM_LABEL = "swarmpy.io/reclaim-policy"
"""On the volume of a claim: "Retain" if that was its policy when it was created."""
LOCAL_CLASS = "local"
LOCAL_PROVISIONER = "swarmpy.io/local"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
"""The annotation of a PersistentVolume that was created for a claim."""


def persistent_volume_name(volume: Volume) -> str:
    """Return the name of a volume's PersistentVolume, or "" if it has none yet."""
    may_have_data = volume.node_ids or volume.candidate_node_ids
    return volume.spec.labels.get(BOUND_LABEL) or (volume.id if may_have_data else "")


def claim_of(volume: Volume, stack: Stack | None) -> tuple[str, str]:
    """Return the namespace and name of a volume's claim. `stack` is None if it was removed."""
    name = names_of(volume)[-1]
    if namespace := volume.origin_stack if stack is None else stack.name:
        return namespace, name.removeprefix(f"{namespace}_")
    namespace, _, rest = name.rpartition("_")  # the name of a claim has no "_"
    return (namespace, rest) if namespace and volume.stack_id else (NO_STACK, name)


def is_retained(volume: Volume) -> bool:
    """Return whether the volume's reclaim policy is Retain."""
    if volume.claim.reclaim_policy:
        return volume.claim.reclaim_policy == RECLAIM_POLICY_RETAIN
    return volume.spec.labels.get(RECLAIM_LABEL) == "Retain"


def outlives_claim(volume: Volume) -> bool:
    """Return whether deleting its claim releases the volume instead of removing it."""
    return is_retained(volume) and bool(persistent_volume_name(volume))


def release(volume: Volume) -> None:
    """Mark a mutable volume as released. Its StatefulSet's retention policy no longer applies."""
    volume.claim.released = True
    volume.spec.when_deleted = volume.spec.when_scaled = VOLUME_RETENTION_RETAIN


def has_external_files(volume: Volume) -> bool:
    """Return whether the files are on a share or host path, so that removing it leaves them."""
    return "device" in volume.spec.options
