"""Decodes PersistentVolumeClaim and PersistentVolume, and binds those in the same manifests.

A claim becomes a volume on the node where its first pod is scheduled; later pods follow it there. A
claim that is bound to a PersistentVolume becomes an NFS share that each node mounts, or a host
directory.
"""

from __future__ import annotations

from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.pod.volumes import OF_OTHERS, REFUSED, nfs_options
from swarmpy.kubernetes.decode.request import Asked, Claim, Offer
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, VOLUME_SCOPE_PINNED, VolumeSpec

IGNORED = {
    "dataSource": "new volumes are empty",
    "dataSourceRef": "new volumes are empty",
    "selector": "volumes are created on demand",
    "volumeAttributesClassName": "volumes are created by each node's container engine",
}
OF_OFFERS = {
    "claimRef": "the claim selects its volume",
    "mountOptions": "the container engine mounts the volume",
    "nodeAffinity": "pods follow the first pod that used the volume",
    "persistentVolumeReclaimPolicy": "the files are always retained",
    "volumeAttributesClassName": "volumes are created by each node's container engine",
    "volumeMode": "volumes are mounted as directories",
}


def read_claim(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    spec = VolumeSpec(name=metadata.stored_name, labels=metadata.labels, scope=VOLUME_SCOPE_PINNED)
    storage_class, volume = read_claim_spec(item, context)
    asked.stack(metadata).volumes.append(spec)
    asked.claims.append(Claim(asked.stack(metadata).volumes[-1], storage_class, volume))
    return [ObjectName(kind="volume", name=spec.name)]


def read_claim_spec(item: Reader, context: Context) -> tuple[str, str]:
    """Return the storage class and the PersistentVolume name that a claim requests."""
    section = item.section("spec")
    if section is None:
        return "", ""
    context.ignore(section, IGNORED)
    section.value("resources")  # Kubernetes requires a size, but a volume can use its whole disk.
    if any(mode.endswith("Many") for mode in section.texts("accessModes")):
        context.ignore(section, {"accessModes": "all pods that use the volume run on one node"})
    if section.choice("volumeMode", {"Filesystem": False, "Block": True}, default=False):
        section.fault("volumeMode", "is Block", "Filesystem")
    found = section.text("storageClassName"), section.text("volumeName")
    section.done()
    return found


def read_volume(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a PersistentVolume. It only takes effect when a claim binds to it."""
    section = item.section("spec")
    if section is None:
        item.fault("spec", "is missing", "a volume source")
        return []
    options, scope = {}, VOLUME_SCOPE_PINNED
    if (share := section.section("nfs")) is not None:
        options, scope = nfs_options(share.text("server"), share.text("path")), VOLUME_SCOPE_NODE
        share.boolean("readOnly")
        share.done()
    for key in ("hostPath", "local"):
        if (directory := section.section(key)) is not None:
            options = {"type": "none", "o": "bind", "device": directory.text("path")}
            directory.text("type")
            directory.text("fsType")
            directory.done()
    storage_class = section.text("storageClassName")
    for required in ("accessModes", "capacity"):
        section.value(required)  # Not enforced: a volume can use its whole disk.
    context.ignore(
        section,
        {**OF_OFFERS, **dict.fromkeys(OF_OTHERS, "nodes cannot attach this type of volume")},
    )
    section.done(REFUSED)
    asked.offers.append(Offer(metadata.name, storage_class, options, scope))
    return []


def bind(asked: Asked) -> None:
    """Bind each claim to the PersistentVolume that it names, or to one of its storage class."""
    offers = list(asked.offers)
    for claim in sorted(asked.claims, key=lambda claim: not claim.volume):
        suited = [
            offer
            for offer in offers
            if (offer.name == claim.volume)
            or (not claim.volume and offer.storage_class == claim.storage_class)
        ]
        if suited:
            offers.remove(suited[0])
            claim.spec.options.update(suited[0].options)
            claim.spec.scope = suited[0].scope
