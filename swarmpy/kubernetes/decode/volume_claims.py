"""PersistentVolumeClaims, and the PersistentVolumes of the same manifests that they are bound to.

A claim becomes a volume on the node where the first pod with it is placed; all its pods go there.
One that a PersistentVolume suits becomes that: a share that each node mounts, or a directory.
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
    "dataSource": "a volume begins empty",
    "dataSourceRef": "a volume begins empty",
    "selector": "volumes are made when they are asked for",
    "volumeAttributesClassName": "volumes are made by the engine of a node",
}
OF_OFFERS = {
    "claimRef": "it is the claim that says what it is bound to",
    "mountOptions": "the engine mounts it",
    "nodeAffinity": "its pods go where the first of them was placed",
    "persistentVolumeReclaimPolicy": "its files stay where they are",
    "volumeAttributesClassName": "volumes are made by the engine of a node",
    "volumeMode": "it is mounted as a directory",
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
    """Return the storage class, and the PersistentVolume, that a claim asks for."""
    section = item.section("spec")
    if section is None:
        return "", ""
    context.ignore(section, IGNORED)
    section.value("resources")  # each claim has to say a size; a volume takes what its disk has
    if any(mode.endswith("Many") for mode in section.texts("accessModes")):
        context.ignore(section, {"accessModes": "all pods with it run on one node"})
    if section.choice("volumeMode", {"Filesystem": False, "Block": True}, default=False):
        section.fault("volumeMode", "is Block", "Filesystem")
    found = section.text("storageClassName"), section.text("volumeName")
    section.done()
    return found


def read_volume(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a PersistentVolume: it is nothing by itself, and something to whoever claims it."""
    section = item.section("spec")
    if section is None:
        item.fault("spec", "is missing", "what holds its data")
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
        section.value(required)  # whoever claims it may write all that its disk has
    context.ignore(section, {**OF_OFFERS, **dict.fromkeys(OF_OTHERS, "no node can attach it")})
    section.done(REFUSED)
    asked.offers.append(Offer(metadata.name, storage_class, options, scope))
    return []


def bind(asked: Asked) -> None:
    """Let each claim be the PersistentVolume that it names, or else one of its storage class."""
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
