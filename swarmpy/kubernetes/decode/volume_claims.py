"""Decodes PersistentVolumeClaim and PersistentVolume, and binds those in the same manifests.

A claim becomes a volume on the node where its first pod is scheduled; later pods follow it there. A
claim that is bound to a PersistentVolume becomes an NFS share that each node mounts, or a host
directory.
"""

from swarmpy.core.scheduler.constraint import parse
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_selector
from swarmpy.kubernetes.decode.pod.placement import read_node_selector
from swarmpy.kubernetes.decode.pod.volumes import (
    EXTERNAL_DISK_TYPES,
    nfs_options,
)
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder, PersistentVolume, VolumeClaim
from swarmpy.kubernetes.decode.volume_policies import read_claim_policies
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, VOLUME_SCOPE_PINNED, LabelSelector, VolumeSpec

POLICY = "persistentVolumeReclaimPolicy"
IGNORED = {"volumeAttributesClassName": "volumes are created by each node's container engine"}
IGNORED_VOLUME_FIELDS = {
    "volumeAttributesClassName": "volumes are created by each node's container engine",
    "volumeMode": "volumes are mounted as directories",
}


def read_claim(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = VolumeSpec(name=metadata.stored_name, labels=metadata.labels, scope=VOLUME_SCOPE_PINNED)
    read_claim_policies(item, spec, metadata.namespace)
    storage_class, volume, selector = read_claim_spec(item, context)
    builder.stack(metadata).volumes.append(spec)
    added = builder.stack(metadata).volumes[-1]
    builder.claims.append(VolumeClaim(added, storage_class, volume, selector))
    return [ObjectName(kind="volume", name=spec.name)]


def read_claim_spec(item: Reader, context: DecodeContext) -> tuple[str, str, LabelSelector]:
    """Return the storage class, name and labels of the PersistentVolume that a claim requests."""
    section = item.section("spec")
    if section is None:
        return "", "", LabelSelector()
    context.ignore(section, IGNORED)
    for key in ("dataSource", "dataSourceRef"):  # the volume would be empty
        context.cannot_enforce(section, key)
    section.value("resources")  # Kubernetes requires a size, but a volume can use its whole disk.
    if any(mode.endswith("Many") for mode in section.texts("accessModes")):
        context.ignore(section, {"accessModes": "all pods that use the volume run on one node"})
    if section.choice("volumeMode", {"Filesystem": False, "Block": True}, default=False):
        section.error("volumeMode", "is Block", "Filesystem")
    selector = read_selector(section, "selector")
    result = section.text("storageClassName"), section.text("volumeName"), selector
    section.done()
    return result


def read_volume(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a PersistentVolume. It only takes effect when a claim binds to it."""
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "a volume source")
        return []
    options, scope = {}, VOLUME_SCOPE_PINNED
    if (share := section.section("nfs")) is not None:
        options, scope = nfs_options(share.text("server"), share.text("path")), VOLUME_SCOPE_NODE
        flags = ["ro"] if share.boolean("readOnly") else []
        options["o"] = ",".join([options["o"], *section.texts("mountOptions"), *flags])
        share.done()
    else:
        context.ignore(section, {"mountOptions": "they apply only to NFS"})
    for key in ("hostPath", "local"):
        if (directory := section.section(key)) is not None:
            options = {"type": "none", "o": "bind", "device": directory.text("path")}
            directory.text("type")
            directory.text("fsType")
            directory.done()
    storage_class = section.text("storageClassName")
    constraints = _read_node_affinity(section)
    policy = section.choice(
        POLICY, {name: name for name in ("Retain", "Delete", "Recycle")}, "Retain"
    )
    if options or policy == "Recycle":
        context.ignore(section, {POLICY: "the files are always retained"})
    for key in ("accessModes", "capacity", "claimRef"):
        section.value(key)  # These only decide which claims can bind.
    context.ignore(
        section,
        {
            **IGNORED_VOLUME_FIELDS,
            **dict.fromkeys(
                (*EXTERNAL_DISK_TYPES, "csi", "flexVolume"),
                "nodes cannot attach this type of volume, so its claim gets a new local one",
            ),
        },
    )
    section.done()
    builder.persistent_volumes.append(
        PersistentVolume(metadata.name, storage_class, options, scope, constraints)
    )
    return []


def _read_node_affinity(spec: Reader) -> tuple[str, ...]:
    section = spec.section("nodeAffinity")
    if section is None:
        return ()
    required = section.section("required")
    section.done()
    constraints = () if required is None else tuple(read_node_selector(required))
    for constraint in constraints:
        try:
            parse(constraint)
        except InvalidInput as error:
            section.error("required", f"is invalid: {error.message}", "node selector terms")
            return ()
    return constraints


def bind_claims(builder: ApplyRequestBuilder) -> None:
    """Bind each claim to the PersistentVolume that it names, or to one of its storage class."""
    available = list(builder.persistent_volumes)
    for claim in sorted(builder.claims, key=lambda claim: not claim.volume):
        candidates = [
            volume
            for volume in available
            if (volume.name == claim.volume)
            or (not claim.volume and volume.storage_class == claim.storage_class)
        ]
        if candidates:
            available.remove(candidates[0])
            claim.spec.options.update(candidates[0].options)
            claim.spec.scope = candidates[0].scope
