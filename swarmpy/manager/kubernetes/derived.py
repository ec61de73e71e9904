"""Identifies the native objects of a derivation, and detects when a derivation has changed."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from swarmpy.core.stack.objects import NOUNS
from swarmpy.core.stack.services import FIELDS as POLICY_FIELDS
from swarmpy.manager.kubernetes.interface import Derivation, KubernetesBackend, ObjectSet
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import DerivedObject, KubernetesObject, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, ServiceSpec
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

KIND_OF_TABLE: Final[Mapping[str, str]] = {
    "services": "service",
    "cron_jobs": "cron job",
    **NOUNS,
    "configs": "config",
    "secrets": "secret",
    "volumes": "volume",
}
"""Table, which is also a StackSpec field -> `DerivedObject.kind`. Main objects come first."""
TABLE_OF_KIND: Final[Mapping[str, str]] = {
    "stack": "stacks",
    **{kind: table for table, kind in KIND_OF_TABLE.items()},
}
"""Autoscalers and disruption budgets are missing: they are stored inside services."""
MERGED_TABLES: Final = frozenset({"services", "cron_jobs", "load_balancers"})


class Part(NamedTuple):
    """One native object that a Kubernetes object owns."""

    kind: str
    name: str


def owned_parts(row: KubernetesObject) -> list[Part]:
    return [Part(item.kind, item.name) for item in row.derived]


def parts_written_by(tx: Transaction) -> set[Part]:
    """Return the native objects of the Kubernetes objects that a transaction writes."""
    return {part for _, row in tx.kubernetes_objects.written() for part in owned_parts(row)}


def specs_in(request: ApplyObjectsRequest) -> Iterator[tuple[str, Any]]:
    """Yield the table and spec of each object in a request, except stacks and networks."""
    for table in KIND_OF_TABLE:
        for stack in request.stacks:
            yield from ((table, spec) for spec in getattr(stack, table))
    yield from (("roles", spec) for spec in request.roles)
    yield from (("role_bindings", spec) for spec in request.role_bindings)


def parts_of(request: ApplyObjectsRequest) -> list[Part]:
    """Return the objects that a request defines, the main one first.

    A workload's volume templates and pinned volumes are omitted, because their data outlives it.
    """
    is_workload = any(stack.services or stack.cron_jobs for stack in request.stacks)
    parts = [Part("stack", name) for name in request.declared]
    parts += (
        Part(KIND_OF_TABLE[table], spec.name)
        for table, spec in specs_in(request)
        if table != "volumes" or not is_workload or spec.scope == VOLUME_SCOPE_NODE
    )
    holders = [*request.care, *(spec for stack in request.stacks for spec in stack.services)]
    for field, kind in POLICY_FIELDS.items():
        parts += (Part(kind, getattr(one, field).name) for one in holders if one.HasField(field))
    return list(dict.fromkeys(parts))


def native_rows(view: View, part: Part) -> list[Any]:
    """Return the rows of a native object that is not being removed; for a file, all versions."""
    if part.kind not in TABLE_OF_KIND:
        return []
    index = "family" if part.kind in {"config", "secret"} else "name"
    rows = view.table(TABLE_OF_KIND[part.kind]).by(index, part.name)
    return [row for row in rows if not getattr(row, "removing", False)]


def is_released(native: Any) -> bool:
    return isinstance(native, Volume) and native.claim.released


def owners_of(view: View, part: Part) -> list[KubernetesObject]:
    return view.kubernetes_objects.by("derived", f"{part.kind}/{part.name}")


def has_lost_main_part(view: View, row: KubernetesObject) -> bool:
    """Return whether the main native object was removed, as a finished Job is after its TTL."""
    parts = owned_parts(row)
    return bool(parts) and parts[0].kind in TABLE_OF_KIND and not native_rows(view, parts[0])


def field_hashes(spec: Message, prefix: str = "") -> dict[str, str]:
    """Return a hash of each field that is set. A cron job's service spec is split too."""
    hashes: dict[str, str] = {}
    for field, value in spec.ListFields():
        if isinstance(value, ServiceSpec):
            hashes |= field_hashes(value, f"{field.name}.")
        else:
            hashes[prefix + field.name] = _hash(type(spec)(**{field.name: value}))
    return hashes


def keep_unchanged_fields(
    spec: Message, stored: Message, applied: Mapping[str, str], prefix: str = ""
) -> None:
    """Copy from the stored spec each field whose derivation still has the `applied` hash.

    Such a field may come from an earlier release or from a native command such as `service
    restart`. Replacing it would restart pods, or drop a setting that the object does not show.
    """
    current = field_hashes(spec, prefix)
    for field in spec.DESCRIPTOR.fields:
        name, value = field.name, getattr(stored, field.name)
        if isinstance(value, ServiceSpec):
            keep_unchanged_fields(getattr(spec, name), value, applied, f"{name}.")
        elif current.get(prefix + name) == applied.get(prefix + name):
            if field.containing_oneof and field.message_type and prefix + name not in current:
                continue  # another member of the oneof is wanted
            spec.ClearField(name)
            if not field.has_presence or stored.HasField(name):
                spec.MergeFrom(type(spec)(**{name: value}))


def mergeable_spec(request: ApplyObjectsRequest) -> tuple[Part, Any] | None:
    """Return the main spec of a request, if it is updated field by field."""
    for table, spec in specs_in(request):
        if table in MERGED_TABLES:
            return Part(KIND_OF_TABLE[table], spec.name), spec
    return None


def request_to_apply(
    view: View, row: KubernetesObject, derivation: Derivation
) -> ApplyObjectsRequest:
    """Return a copy of a derivation's request that is to be authorized and written.

    While a workload has its migrated pod template, the volumes that the template defines keep their
    stored specs, apart from the retention. They were rebuilt only approximately, and no user has
    asked for that difference or been authorized for it.
    """
    request = ApplyObjectsRequest()
    request.CopyFrom(derivation.request or ApplyObjectsRequest())
    if row.has_migrated_template and row.template_hash == derivation.template_hash:
        for spec in (volume for stack in request.stacks for volume in stack.volumes):
            for stored in native_rows(view, Part("volume", spec.name)):
                retention = spec.when_deleted, spec.when_scaled
                spec.CopyFrom(stored.spec)
                spec.when_deleted, spec.when_scaled = retention
    return request


def request_hash(request: ApplyObjectsRequest) -> str:
    return _hash(request)


def set_parts(row: KubernetesObject, parts: Iterable[Part]) -> None:
    del row.derived[:]
    row.derived.extend(DerivedObject(kind=kind, name=name) for kind, name in parts)


def mark_applied(row: KubernetesObject, derivation: Derivation) -> None:
    """Record that the native objects correspond to a derivation."""
    request = derivation.request
    assert request is not None, "a derivation without a request is not applied"
    row.template_hash = derivation.template_hash
    set_parts(row, parts_of(request))
    row.derived_hash = request_hash(request)
    row.field_hashes.clear()
    if main := mergeable_spec(request):
        row.field_hashes.update(field_hashes(main[1]))
    row.observed_generation = row.generation


def assume_applied(
    backend: KubernetesBackend, row: KubernetesObject, derivation: Derivation, objects: ObjectSet
) -> None:
    """Record a derivation without writing it, because the row was built from the native objects.

    A derivation reads what was last applied, so the one that follows it is recorded too.
    """
    mark_applied(row, derivation)
    following = backend.derive(row, objects)
    if following.request is not None:
        mark_applied(row, following)


def _hash(message: Message) -> str:
    return hashlib.sha256(message.SerializeToString(deterministic=True)).hexdigest()[:32]
