"""Binds claims to PersistentVolumes, or provisions volumes for them.

A binding is recorded in a label of the native volume and is permanent. A provisioned volume is only
replaced by a PersistentVolume as long as no pod has used it, so no derivation ever hides data.
"""

from dataclasses import replace
from itertools import islice

from swarmpy.core.model.kubernetes.claims import (
    BOUND_LABEL,
    LOCAL_CLASS,
    RECLAIM_LABEL,
    has_external_files,
    persistent_volume_name,
)
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import Object, key_of
from swarmpy.core.model.volumes import POLICY_FIELDS, copy_policy, nonlocal_data_reason
from swarmpy.kubernetes.controllers.persistent_volumes import state_from_volume
from swarmpy.kubernetes.controllers.restrictions import with_restrictions
from swarmpy.kubernetes.controllers.stored import content, decoded, native_name, native_service
from swarmpy.kubernetes.controllers.volume_matching import (
    CLAIM,
    GROUP,
    ClaimTemplate,
    candidates,
    claim_templates,
    find_volume,
    free_volumes,
    is_settled,
    match,
    reserved_for,
    storage_class_of,
    why_not_provisioned,
)
from swarmpy.kubernetes.decode.volume_policies import POLICY_KEYS
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet, VolumeChanges
from swarmpy.manifest.compose.volume_policies import parse_policy
from swarmpy.pb.objects_pb2 import RECLAIM_POLICY_RETAIN, ClaimState, KubernetesObject, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec

FAILED_BINDING = "FailedBinding"
NEW_CLAIMS_MAX = 50
"""Per template and transaction. Creating them causes another derivation."""


def derive_claim(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    request = decoded(row).builder.unresolved_request()
    spec, claim = request.stacks[0].volumes[0], content(row)
    _drop_labels(spec)
    existing = find_volume(native_name(row), objects)
    changes, warnings = VolumeChanges(), []
    if existing is not None and is_settled(existing):
        wanted = get_path(claim, "spec.volumeName")
        if existing.claim.released and wanted and wanted != persistent_volume_name(existing):
            return _wait_for_name(existing)
        _keep_location(spec, existing.spec)
        state = _state_from_class(existing, claim, objects)
        state.released = False
    elif (volume := match([row], objects)[key_of(row)]) is not None:
        state = _bind(spec, volume)
    elif waiting := why_not_provisioned(claim, objects):
        return Derivation(None, waiting, FAILED_BINDING)
    else:
        state = _state_from_class(Volume(), claim, objects)
        if state.reclaim_policy == RECLAIM_POLICY_RETAIN:
            spec.labels[RECLAIM_LABEL] = "Retain"
        name, storage_class = storage_class_of(claim, objects)
        if name and name != LOCAL_CLASS and not storage_class:
            text = f'no StorageClass "{name}" exists; a local volume is used'
            warnings.append(f"spec.storageClassName: {text}")
    warnings += _add_class_policies(spec, state, row, existing, objects)
    changes.set_state(existing or Volume(spec=spec), state)
    return Derivation(request, warnings=warnings, volumes=changes)


def is_bound(claim: KubernetesObject, objects: ObjectSet) -> bool:
    """Return whether a claim's native volume has its storage, or gets it in the current write.

    Being able to bind is not enough. The controller binds later, or is refused, and a pod that
    started before would keep its data in a local volume instead of the PersistentVolume.
    """
    request = with_restrictions(claim, derive_claim(claim, objects), objects).request
    if request is None:
        return False
    volume = find_volume(native_name(claim), objects)
    if volume is None:
        return key_of(claim) in objects.written and not claim.waiting
    wanted = request.stacks[0].volumes[0]
    return volume.spec.labels.get(BOUND_LABEL) == wanted.labels.get(BOUND_LABEL)


def _add_class_policies(
    spec: VolumeSpec,
    state: ClaimState,
    claim: KubernetesObject,
    existing: Volume | None,
    objects: ObjectSet,
) -> list[str]:
    """Give a spec the policies of its class that the claim does not annotate. Return warnings.

    A volume keeps them if its class is deleted, and ignores a later change of the default class.
    """
    annotations = section_at(content(claim), ("metadata", "annotations"))
    del state.class_policies[:]
    if reason := nonlocal_data_reason(spec):
        for field in POLICY_FIELDS:
            spec.ClearField(field)
        stated = (key for key in POLICY_KEYS.values() if key in annotations)
        return [f"metadata.annotations.{key}: has no effect: {reason}" for key in stated]
    existing = existing or Volume()
    name = existing.claim.storage_class or state.storage_class
    row = objects.get(GROUP, "StorageClass", "", name) if name else None
    parameters = {} if row is None else section_at(content(row), ("parameters",))
    for field, key in POLICY_KEYS.items():
        if key in annotations:
            continue
        if key in parameters:
            copy_policy(field, parse_policy(field, parameters[key], f"{claim.namespace}_"), spec)
        elif row is None and field in existing.claim.class_policies:
            copy_policy(field, existing.spec, spec)
        if spec.HasField(field):
            state.class_policies.append(field)
    return []


def _wait_for_name(released: Volume) -> Derivation:
    """Return the derivation of a claim that wants another volume than the one its name has."""
    name = persistent_volume_name(released)
    message = f'the released persistentvolume "{name}" is kept for a claim of this name'
    if has_external_files(released) and released.claim.has_claim_ref:
        # Its files stay, and its claimRef keeps it reserved.
        return Derivation(None, message, FAILED_BINDING, volumes=VolumeChanges(remove=[released]))
    remedy = "remove spec.volumeName to use its data, or rename the claim"
    return Derivation(None, f"{message}; {remedy}", FAILED_BINDING)


def _drop_labels(spec: VolumeSpec) -> None:
    for label in (BOUND_LABEL, RECLAIM_LABEL):
        spec.labels.pop(label, None)


def _keep_location(spec: VolumeSpec, existing: VolumeSpec) -> None:
    spec.name, spec.driver, spec.scope = existing.name, existing.driver, existing.scope
    spec.options.update(existing.options)
    for label in (BOUND_LABEL, RECLAIM_LABEL):
        if label in existing.labels:
            spec.labels[label] = existing.labels[label]


def _bind(spec: VolumeSpec, volume: KubernetesObject) -> ClaimState:
    """Give a claim's spec the storage of a PersistentVolume, and return the claim's state."""
    source = decoded(volume).builder.persistent_volumes[0]
    spec.options.update(source.options)
    spec.scope = source.scope
    spec.labels[BOUND_LABEL] = volume.name
    if not source.options:
        spec.labels[RECLAIM_LABEL] = "Retain"  # Its data is in the native volume.
    return state_from_volume(Volume(spec=spec), volume)


def _state_from_class(volume: Volume, claim: Object, objects: ObjectSet) -> ClaimState:
    """Return a volume's state, completed from its claim's class if it was provisioned.

    The class may have been created after the claim, or the volume by a release without this state.
    """
    state = ClaimState()
    state.CopyFrom(volume.claim)
    if BOUND_LABEL not in volume.spec.labels:
        name, storage_class = storage_class_of(claim, objects)
        state.storage_class = state.storage_class or name or ""
        if not state.reclaim_policy and (storage_class or {}).get("reclaimPolicy") == "Retain":
            state.reclaim_policy = RECLAIM_POLICY_RETAIN
    return state


def with_template_claims(
    row: KubernetesObject, result: Derivation, objects: ObjectSet
) -> Derivation:
    """Add the claims of a StatefulSet's templates to its derivation.

    A task normally gets its slot volume when it is assigned. While a new claim may bind to a
    PersistentVolume or has to wait for one, tasks wait and their volumes are created here.
    """
    changes, problems = VolumeChanges(), []
    stacks = result.request.stacks[:] if result.request else []
    for template in claim_templates(row):
        claim, declared = content(template.claim), find_volume(template.volume_name, objects)
        if declared is None and result.request is None:
            continue
        state = _state_from_class(Volume(), claim, objects)
        state.awaits_binding = _awaits_binding(template, objects)
        state.class_policies.extend(declared.claim.class_policies if declared else ())
        specs = (spec for stack in stacks for spec in stack.volumes)
        if spec := next((spec for spec in specs if spec.name == template.volume_name), None):
            _add_class_policies(spec, state, template.claim, declared, objects)
        if declared is None:
            # Even an empty state is stored, because it tells a claim from a Compose file's volume.
            changes.states[template.volume_name] = state
            continue
        changes.set_state(declared, state)
        for volume in objects.view.volumes.by("made_like", template.volume_name):
            if not volume.removing:
                changes.set_state(volume, _state_from_class(volume, claim, objects))
        if state.awaits_binding:
            problems += _create_claims(template, declared, changes, objects)
    if problems and not result.waiting:
        result = replace(result, waiting=problems[0], reason=FAILED_BINDING)
    return replace(result, volumes=changes)


def _awaits_binding(template: ClaimTemplate, objects: ObjectSet) -> bool:
    """Return whether the next claim of a template may get anything but a new local volume."""
    claim, free = template.claim, free_volumes(objects)
    if why_not_provisioned(content(claim), objects) or any(candidates(claim, free, objects)):
        return True
    prefix = f"{claim.name}-{template.owner.name}-"
    reserved = filter(None, (reserved_for(content(volume)) for volume in free))
    if any(
        namespace == claim.namespace and name.startswith(prefix) for namespace, name in reserved
    ):
        return True
    return any(_is_stored(one, objects) for _, one in template.missing_claims(objects))


def _is_stored(claim: KubernetesObject, objects: ObjectSet) -> bool:
    return objects.get("", CLAIM, claim.namespace, claim.name) is not None


def _create_claims(
    template: ClaimTemplate, declared: Volume, changes: VolumeChanges, objects: ObjectSet
) -> list[str]:
    """Add the volumes that a template's slots lack. Return why the other claims wait."""
    service = native_service(template.owner, objects)
    if service is None:
        return []
    missing = list(islice(template.missing_claims(objects), NEW_CLAIMS_MAX))
    matches = match([claim for _, claim in missing if not _is_stored(claim, objects)], objects)
    problems = []
    for slot, claim in missing:
        volume = Volume(
            spec=declared.spec,
            stack_id=service.stack_id,
            service_id=service.id,
            slot=slot,
            has_sub_paths=declared.has_sub_paths,
        )
        volume.spec.name, volume.spec.scope = template.names_for(slot)[1], VOLUME_SCOPE_PINNED
        _drop_labels(volume.spec)
        if _is_stored(claim, objects):
            problems.append(f'persistentvolumeclaim "{claim.name}" is not bound')
            continue
        if (matched := matches[key_of(claim)]) is not None:
            volume.claim.CopyFrom(_bind(volume.spec, matched))
            _add_class_policies(volume.spec, volume.claim, claim, None, objects)
        elif reason := why_not_provisioned(content(claim), objects):
            problems.append(f'persistentvolumeclaim "{claim.name}" is not bound: {reason}')
            continue
        else:
            volume.claim.CopyFrom(_state_from_class(volume, content(claim), objects))
        changes.create.append(volume)
    return problems
