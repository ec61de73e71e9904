"""Keeps what a Docker client wrote consistent with the native spec. Performs no I/O.

The written spec is stored in `ServiceSpec.docker`, next to the native fields that were converted
from it. Either side can change afterwards, so both directions are three-way merges:

    read    the written spec, plus whatever native commands have changed since
    write   the native spec, plus whatever the client changed in the spec that it was shown

A service that was never written through this API is read by describing its native spec.
"""

import json
from collections.abc import Callable, Hashable, Mapping
from copy import deepcopy
from typing import Any

from google.protobuf.message import Message

from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.service import resize
from swarmpy.dockerapi.swarm.from_native import from_native, mode_of
from swarmpy.dockerapi.swarm.schema import Json, decode_service_spec
from swarmpy.dockerapi.swarm.to_native import STACK_LABEL, to_native
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import ContainerSpec, DockerSpec, ServiceSpec

FORMAT = 1
ITEM_KEYS: Mapping[str, Callable[[Any], Hashable]] = {
    "mounts": lambda mount: mount.target,
    "secrets": lambda file: file.target,
    "configs": lambda file: file.target,
    "networks": lambda attachment: attachment.network,
    "ports": lambda port: (port.protocol, port.target, port.published, port.mode),
}
"""Lists whose items have fields that Docker lacks -> what identifies an item."""
PACING_FIELDS = ("parallelism", "delay_s", "order", "max_surge", "max_unavailable")
"""Batch settings and budgets exclude each other, so these are replaced together."""


def to_record(written: Json) -> DockerSpec:
    return DockerSpec(format=FORMAT, json=json.dumps(written, separators=(",", ":")))


def from_record(record: DockerSpec) -> Any:
    """Return the parsed JSON, or None if there is none in a known format. It is not validated."""
    if record.format != FORMAT:
        return None
    try:
        return json.loads(record.json)
    except ValueError, RecursionError:
        return None


# --- reading


def read_spec(spec: ServiceSpec, network_ids: Mapping[str, str], stack: str) -> Json:
    """Return the Docker spec to show. `network_ids` maps names to IDs.

    A service in a stack is never shown with the label of another one.
    """
    shown = _merged_spec(spec, network_ids, stack)
    if stack and STACK_LABEL in (shown.get("Labels") or {}):
        shown["Labels"] = {**shown["Labels"], STACK_LABEL: stack}
    return shown


def _merged_spec(spec: ServiceSpec, network_ids: Mapping[str, str], stack: str) -> Json:
    record = from_record(spec.docker)
    if record is None:
        return from_native(spec, network_ids, stack)
    try:
        written = decode_service_spec(record)
        converted = to_native(written, _names(network_ids)).spec
        converted.docker.CopyFrom(spec.docker)
        if converted == spec:
            return written
        before = from_native(converted, network_ids, stack)
    except InvalidInput:  # any client of the control API can set the record
        return from_native(spec, network_ids, stack)
    merged: Json = _merge_json(written, before, from_native(spec, network_ids, stack))
    merged["Mode"] = merged["Mode"] if before["Mode"] == mode_of(spec) else mode_of(spec)
    if before["TaskTemplate"].get("Networks") and not spec.task.networks:
        merged.pop("Networks", None)
    return merged


def _names(network_ids: Mapping[str, str]) -> dict[str, str]:
    return {network_id: name for name, network_id in network_ids.items()}


def _merge_json(written: Any, before: Any, now: Any, name: str = "") -> Any:
    """Apply the change from `before` to `now` to `written`. None stands for an absent value."""
    if before == now:
        return written
    if isinstance(written, dict):
        old, new = before or {}, now or {}
        values = {
            key: _merge_json(written.get(key), old.get(key), new.get(key), key)
            if isinstance(written.get(key), dict | list)
            else (written if old.get(key) == new.get(key) else new).get(key)
            for key in {**written, **new}
        }
        merged = {key: value for key, value in values.items() if value is not None}
        return merged if merged or now is not None else None
    if not (written and before and now):
        return now
    if name == "Env":
        kept = [entry for entry in written if entry in now]
        return kept + [entry for entry in now if entry not in kept]
    if isinstance(now[0], dict) and len(written) == len(before):
        return [written[before.index(item)] if item in before else item for item in now]
    return now


# --- writing


def write_spec(
    stored: ServiceSpec, written: Json, network_ids: Mapping[str, str], stack: str
) -> ServiceSpec:
    """Return the native spec for an update to `written`, which must have the same Docker mode.

    Raises:
        InvalidInput: as `to_native`, or a single pod is to be scaled.
    """
    names = _names(network_ids)
    before = to_native(read_spec(stored, network_ids, stack), names).spec
    after = to_native(written, names).spec
    spec = ServiceSpec()
    spec.CopyFrom(stored)
    _merge_scale(before, after, spec)
    for side in (before, after):
        _match_layout(side, stored, names)
    for name in ("update", "rollback"):
        _merge_pacing(getattr(before, name), getattr(after, name), getattr(spec, name))
    _merge_message(before, after, spec)
    _drop_outdated_data(stored.task.containers[0], spec.task.containers[0])
    spec.docker.CopyFrom(to_record(written))
    return spec


def _drop_outdated_data(old: ContainerSpec, new: ContainerSpec) -> None:
    """A Docker client cannot see a data policy, so it ends when its path gets another source."""
    before, after = (
        {(mount_path(one.target), one.type, one.source) for one in side.mounts}
        for side in (old, new)
    )
    for path, _, _ in before ^ after:
        new.data.pop(path, None)


def _merge_scale(before: ServiceSpec, after: ServiceSpec, spec: ServiceSpec) -> None:
    """Stateful services and single pods are shown as replicated."""
    if not after.HasField("replicated"):
        return
    if not spec.HasField("bare"):
        resize(spec, after.replicated.replicas)
    elif after.replicated.replicas != 1:
        raise InvalidInput(f"service {spec.name} is a single pod, which cannot be scaled")
    before.ClearField("replicated")
    after.ClearField("replicated")


def _match_layout(converted: ServiceSpec, stored: ServiceSpec, names: Mapping[str, str]) -> None:
    """Put resources and network references where and how the stored spec has them."""
    for field in ("limits", "reservations"):
        if stored.task.containers[0].HasField(field) and converted.task.HasField(field):
            getattr(converted.task.containers[0], field).CopyFrom(getattr(converted.task, field))
            converted.task.ClearField(field)
    references = {names.get(one.network, one.network): one.network for one in stored.task.networks}
    for attachment in converted.task.networks:
        attachment.network = references.get(attachment.network, attachment.network)


def _merge_pacing(before: Any, after: Any, target: Any) -> None:
    """If the pacing changed, reset it, so that the merge copies all of it from `after`."""
    if any(getattr(before, name) != getattr(after, name) for name in PACING_FIELDS):
        for name in PACING_FIELDS:
            before.ClearField(name)
            target.ClearField(name)


def _merge_message(before: Message, after: Message, target: Message) -> None:
    """Apply the changes from `before` to `after` to `target`."""
    for field in before.DESCRIPTOR.fields:
        name = field.name
        old, new, current = getattr(before, name), getattr(after, name), getattr(target, name)
        is_set = not field.has_presence or after.HasField(name)
        if old == new and (not field.has_presence or before.HasField(name) == is_set):
            continue
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            _merge_map(old, new, current)
        elif field.is_repeated:
            _merge_list(name, old, new, current)
        elif field.message_type is not None:
            _merge_message(old, new, current)
            if not is_set and not current.ByteSize():
                target.ClearField(name)
        elif is_set:
            setattr(target, name, new)
        else:
            target.ClearField(name)


def _merge_map(old: Any, new: Any, target: Any) -> None:
    for key in set(old) - set(new):
        target.pop(key, None)
    target.update({key: new[key] for key in new if key not in old or old[key] != new[key]})


def _merge_list(name: str, old: Any, new: Any, target: Any) -> None:
    if name == "containers":
        _merge_message(old[0], new[0], target[0])
        return
    items = list(new)
    if name == "security_options":
        items += [option for option in target if option not in old and option not in new]
    elif key_of := ITEM_KEYS.get(name):
        shown = {key_of(item): item for item in old}
        unmatched = [deepcopy(item) for item in target]
        for position, item in enumerate(items):
            current = next((one for one in unmatched if key_of(one) == key_of(item)), None)
            if current is not None and key_of(item) in shown:
                unmatched.remove(current)
                _merge_message(shown[key_of(item)], item, current)
                items[position] = current
        items += [item for item in unmatched if key_of(item) not in shown]
    del target[:]
    target.extend(items)
