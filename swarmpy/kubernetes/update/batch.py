"""Applies or deletes all objects of a set of manifests in one step, or none of them."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import LAST_APPLIED, is_secret
from swarmpy.errors import AlreadyExists, InvalidInput, NotFound, PermissionDenied
from swarmpy.kubernetes.decode.load import MISSING, OUTCOMES, apply_outcomes
from swarmpy.kubernetes.decode.request import ManifestObject
from swarmpy.kubernetes.encode.built_in import is_placeholder
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kind import Entry
from swarmpy.kubernetes.machinery.errors import InvalidObject
from swarmpy.kubernetes.update.conversion import convert_entry
from swarmpy.kubernetes.update.manifest import Document
from swarmpy.kubernetes.update.prepare import Preparation, WriteOptions, explained
from swarmpy.kubernetes.update.resource import ObjectApi, read_tables, stored_filter
from swarmpy.kubernetes.update.writer import commit, retrying
from swarmpy.manifest.problems import Problems
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_CREATE,
    APPLY_MODE_REPLACE,
    ApplyMode,
    KubernetesWrite,
    StackChange,
)
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.rpc import call_warnings


@dataclass(frozen=True, slots=True)
class Applied:
    outcomes: list[tuple[str, str]]
    """For each object, a pair such as ("deployment.apps/web", "created")."""
    changes: list[StackChange]
    """The changed fields of each object."""
    services: list[str]
    """The names of the native services of the objects."""
    waiting: list[KubernetesObject]
    """The objects that have not taken full effect yet."""
    warnings: list[str]


async def apply_documents(
    client: ObjectApi,
    documents: Sequence[Document],
    mode: ApplyMode.ValueType,
    options: WriteOptions,
    now_s: float,
) -> Applied:
    """Create, replace or three-way merge the objects.

    Raises:
        InvalidManifest: lists every invalid object with its position.
        AlreadyExists, NotFound: an object contradicts `mode`.
    """

    async def attempt() -> Applied:
        cache = await _snapshot(client, documents, with_secrets=mode != APPLY_MODE_CREATE)
        entries = [
            entry and await convert_entry(client, document.resource, entry)
            for document, entry in zip(documents, _entries(cache, documents), strict=True)
        ]
        violated: list[tuple[Document, InvalidObject]] = []
        problems = Problems()
        warnings: list[str] = []
        writes = []
        for document, entry in zip(documents, entries, strict=True):
            _check_mode(document, entry, mode)
            try:
                prepared = Preparation(document.resource, entry, options, now_s, warnings.append)
                writes.append(_write(prepared, document, mode))
                violated += ((document, error) for error in prepared.violations)
            except InvalidInput as error:
                document.report(error, problems)
        if not problems.is_clean:
            _raise_problems(violated, problems)
        try:
            with call_warnings.handled_by(warnings.append):
                results = (await commit(client, writes, options)).results
        except InvalidInput as error:
            if explained(error, (violation for _, violation in violated)) is not error:
                _raise_problems(violated, problems)
            raise
        actions = [result.action for result in results]
        rows = [result.object for result in results]
        writes = [*map(_as_stored, documents, writes, rows, strict=True)]
        changes = [*map(_change, documents, entries, writes, actions, strict=True)]
        return Applied(
            [
                (one.name, OUTCOMES.get(change.action, "configured"))
                for one, change in zip(documents, changes, strict=True)
            ],
            changes,
            [part.name for row in rows for part in row.derived if part.kind == "service"],
            [row for row in rows if row.waiting],
            warnings,
        )

    return await retrying(attempt)


def _raise_problems(violated: Sequence[tuple[Document, InvalidObject]], problems: Problems) -> None:
    for document, error in violated:
        document.report(error, problems)
    problems.raise_if_any()


async def delete_documents(
    client: Client, documents: Sequence[Document], *, dry_run: bool
) -> list[tuple[str, str]]:
    """Delete the objects. Return each one's name with "deleted" or `MISSING`."""
    entries = _entries(await _snapshot(client, documents, with_secrets=False), documents)
    is_stored = [
        bool(entry and entry.row) or not one.parts
        for one, entry in zip(documents, entries, strict=True)
    ]
    writes = [
        one.resource.write() for one, stored in zip(documents, is_stored, strict=True) if stored
    ]
    views = [one for one, stored in zip(documents, is_stored, strict=True) if not stored]
    parts = [part for one in views for part in one.parts]
    for write in writes:
        write.delete = True
    if writes:
        response = await commit(client, writes, WriteOptions(dry_run), native_deletes=parts)
        actions, changes = [result.action for result in response.results], response.native_changes
    else:
        actions, changes = [], await client.delete_objects(parts, dry_run=dry_run)
    stored_outcomes = (MISSING if action == "missing" else "deleted" for action in actions)
    objects = [ManifestObject("", "", one.tree.place, one.parts) for one in views]
    view_outcomes = (outcome for _, outcome in apply_outcomes(objects, changes))
    return [
        (one.name, next(stored_outcomes if stored else view_outcomes))
        for one, stored in zip(documents, is_stored, strict=True)
    ]


async def _snapshot(
    client: ObjectApi, documents: Sequence[Document], *, with_secrets: bool
) -> ObjectCache:
    """Return what the caller may read of the objects. Without `get`, Secrets are redacted."""
    tables = {"stacks", *(table for document in documents for table in document.kind.tables)}
    stored = stored_filter(document.kind for document in documents)
    secrets = [one for one in documents if with_secrets and is_secret(one.resource.write())]
    try:
        return await read_tables(
            client, tables, stored, [one.resource.permission("get") for one in secrets]
        )
    except PermissionDenied:
        if not secrets:
            raise
    return await read_tables(client, tables, stored)


def _entries(cache: ObjectCache, documents: Sequence[Document]) -> list[Entry | None]:
    """Return the current state of each object. One that is outside any stack does not count."""
    swarm = ClusterView(cache)
    found: dict[tuple[str, str, str | None, str], Entry] = {}
    for kind in {(one.kind.group, one.kind.name): one.kind for one in documents}.values():
        for entry in kind.entries(swarm):
            if is_placeholder(entry.object):
                continue
            metadata = entry.object["metadata"]
            is_outside = kind.has_namespace and swarm.has_no_stack(entry.object)
            if entry.row or not (is_outside or "deletionTimestamp" in metadata):
                found[kind.group, kind.name, metadata.get("namespace"), metadata["name"]] = entry
    return [
        found.get((one.kind.group, one.kind.name, one.resource.namespace, one.resource.name))
        for one in documents
    ]


def _check_mode(document: Document, entry: Entry | None, mode: ApplyMode.ValueType) -> None:
    if mode == APPLY_MODE_CREATE and entry is not None:
        raise AlreadyExists(f"{document.name} already exists", remedy="use apply to change it")
    if mode == APPLY_MODE_REPLACE and entry is None:
        raise NotFound(f"{document.name} not found", remedy="use apply or create to create it")


def _write(prepared: Preparation, document: Document, mode: ApplyMode.ValueType) -> KubernetesWrite:
    row = prepared.entry.row if prepared.entry else None
    if row is not None and row.redacted:  # it cannot be merged, so it is replaced
        write = _write(replace(prepared, entry=None), document, mode)
        write.version = row.version
        return write
    if mode in {APPLY_MODE_CREATE, APPLY_MODE_REPLACE}:
        return prepared.put(document.object)
    return prepared.client_side_apply(document.object)


def _as_stored(
    document: Document, write: KubernetesWrite, row: KubernetesObject
) -> KubernetesWrite:
    """Return a write with the changes of mutating webhooks, unless it was also converted."""
    if row.json and not document.kind.has_conversion_webhook:
        write.json = row.json
    return write


def _change(
    document: Document, entry: Entry | None, write: KubernetesWrite, action: str
) -> StackChange:
    kind, _, name = document.name.partition("/")
    change = StackChange(kind=kind, name=name, action=action)
    if entry is not None and action == "created":
        change.action = "updated"
    if entry is not None and entry.row is not None and action == "updated":
        before, after = (dict(_fields(json.loads(one), "")) for one in (entry.row.json, write.json))
        for path in sorted(before.keys() | after.keys()):
            old, new = before.get(path, ""), after.get(path, "")
            if old != new and is_secret(write) and not path.startswith("metadata.labels"):
                old, new = old and "(old value)", new and "(new value)"
            if old != new:
                change.fields.add(field=path, before=old, after=new)
    return change


def _fields(value: Any, path: str) -> Iterator[tuple[str, str]]:
    """Yield the path and text of each value, except for the records of earlier writes."""
    if isinstance(value, dict):
        for name in value.keys() - {"managedFields", LAST_APPLIED}:
            yield from _fields(value[name], f"{path}.{name}" if path else name)
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _fields(item, f"{path}[{index}]")
    else:
        yield (
            path,
            value
            if value and isinstance(value, str) and value.isprintable()
            else json.dumps(value),
        )
