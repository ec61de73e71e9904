"""A volume in its role as a Kubernetes claim and PersistentVolume.

Deleting a claim or its namespace removes the volume, unless it is retained. It is then *released*:
it keeps its name, node and data, and only a claim of the same namespace and name gets it again.
"""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import RECLAIM_POLICY_RETAIN, Volume

BOUND_LABEL = "swarmpy.io/persistent-volume"
"""On the volume of a claim: the name of the PersistentVolume that it is bound to."""
RECLAIM_LABEL = "swarmpy.io/reclaim-policy"
"""On the volume of a claim: "Retain" if that was its policy when it was created."""


def persistent_volume_name(volume: Volume) -> str:
    """Return the name of a volume's PersistentVolume, or "" if it has none yet."""
    may_have_data = volume.node_ids or volume.candidate_node_ids
    return volume.spec.labels.get(BOUND_LABEL) or (volume.id if may_have_data else "")


def is_retained(volume: Volume) -> bool:
    """Return whether the volume's reclaim policy is Retain."""
    if volume.claim.reclaim_policy:
        return volume.claim.reclaim_policy == RECLAIM_POLICY_RETAIN
    return volume.spec.labels.get(RECLAIM_LABEL) == "Retain"


def outlives_claim(volume: Volume) -> bool:
    """Return whether deleting its claim releases the volume instead of removing it."""
    return is_retained(volume) and bool(persistent_volume_name(volume))


def has_external_files(volume: Volume) -> bool:
    """Return whether the files are on a share or host path, so that removing it leaves them."""
    return "device" in volume.spec.options
