"""Decodes StatefulSet: pods with stable names and their own volumes."""

from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_metadata, read_selector
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.decode.volume_claims import read_claim_spec
from swarmpy.kubernetes.decode.volume_policies import read_claim_policies
from swarmpy.kubernetes.decode.workloads import (
    add_service,
    check_selector,
    new_service,
    read_template,
    read_update_strategy,
)
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import (
    VOLUME_RETENTION_DELETE,
    VOLUME_RETENTION_RETAIN,
    VOLUME_SCOPE_SLOT,
    ServiceSpec,
    VolumeSpec,
)

POD_MANAGEMENT_POLICIES = {"OrderedReady": False, "Parallel": True}
RETENTIONS = {"Retain": VOLUME_RETENTION_RETAIN, "Delete": VOLUME_RETENTION_DELETE}


def read_stateful_set(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "a pod template")
        return []
    spec = new_service(metadata)
    spec.stateful.replicas = section.integer("replicas", 1)
    if not section.has("replicas"):
        builder.unsized.append(spec.name)
    spec.stateful.hostname = metadata.name
    spec.stateful.parallel = section.choice(
        "podManagementPolicy", POD_MANAGEMENT_POLICIES, default=False
    )
    ordinals = section.section("ordinals")
    if ordinals is not None:
        spec.stateful.first_ordinal = ordinals.integer("start")
        ordinals.done()
    read_update_strategy(section, spec)
    section.text("serviceName")  # each new pod gets it from the stored object
    spec.revisions_kept = section.integer("revisionHistoryLimit", 10)
    claims = _read_claims(section, spec, context)
    names = {claim: volume.name for claim, volume in claims.items()}
    scope = read_template(section, spec, metadata, context, names)
    check_selector(section, scope.labels)
    section.done()
    selected = read_selector(section, "selector").labels if section.has("selector") else {}
    for volume in claims.values():
        volume.labels.update(selected)
    builder.stack(metadata).volumes.extend(claims.values())
    return add_service(builder, metadata, spec, scope)


def _read_claims(
    section: Reader, spec: ServiceSpec, context: DecodeContext
) -> dict[str, VolumeSpec]:
    """Return claim name -> the spec of the volume that each pod gets."""
    retention = section.section("persistentVolumeClaimRetentionPolicy")
    deleted = scaled = VOLUME_RETENTION_RETAIN
    if retention is not None:
        deleted = retention.choice("whenDeleted", RETENTIONS, deleted)
        scaled = retention.choice("whenScaled", RETENTIONS, scaled)
        retention.done()
    volumes = {}
    for template in section.readers("volumeClaimTemplates"):
        template.text("apiVersion")
        template.text("kind")
        template.value("status")
        claim = read_metadata(template, context, require_name=False)
        volume = VolumeSpec(
            name=f"{spec.name}-{claim.name}",
            labels=claim.labels,
            scope=VOLUME_SCOPE_SLOT,
            when_deleted=deleted,
            when_scaled=scaled,
        )
        read_claim_policies(template, volume, spec.name.partition("_")[0])
        read_claim_spec(template, context)
        volumes[claim.name] = volume
    return volumes
