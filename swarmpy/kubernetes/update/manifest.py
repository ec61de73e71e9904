"""Reads manifest files into JSON objects, and reports every error with its position.

A kind that has a decoder is checked by that decoder; any other by its schema.
"""

import base64
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.kinds import KINDS as MANIFEST_KINDS
from swarmpy.kubernetes.decode.load import check_stacks, deduplicate, parse_documents
from swarmpy.kubernetes.decode.objects import LIST, read_object
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.custom import DEFINITION, custom_kind, definition_errors
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import Cause
from swarmpy.kubernetes.machinery.schema import ANY, Schema
from swarmpy.kubernetes.machinery.validation import check_types
from swarmpy.kubernetes.update.resource import ResourcePath, schema_for, versions_of
from swarmpy.manifest import scalars
from swarmpy.manifest.limits import gc_paused
from swarmpy.manifest.problems import Problems, as_lines
from swarmpy.manifest.reader import Reader, is_null_node
from swarmpy.manifest.tree import (
    MappingNode,
    Scalar,
    SequenceNode,
    SourcePosition,
    Value,
    child,
    child_text,
)
from swarmpy.manifest.yaml_tree import read_yaml
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.findings_pb2 import Finding

_OCTAL = re.compile(r"0[0-7]{1,11}")
"""Kubernetes reads YAML 1.1, in which 0644 is octal."""
_PATH_STEP = re.compile(r"\[(\d+)\]|([^.\[]+)")
_MANAGED_METADATA = frozenset({"finalizers", "ownerReferences"})
_KINDS_BY_NAME = {kind.name.lower(): kind for kind in reversed(KINDS)}


@dataclass(frozen=True, slots=True)
class Document:
    """One object of a manifest."""

    kind: ResourceType
    object: Object
    tree: Value
    parts: tuple[ObjectName, ...] = ()
    """The native objects that it becomes."""

    @property
    def resource(self) -> ResourcePath:
        return ResourcePath.of(self.kind, self.object)

    @property
    def name(self) -> str:
        """Return kubectl's name for the object, such as "deployment.apps/web"."""
        group = self.object["apiVersion"].rpartition("/")[0]
        return f"{self.kind.name.lower()}.{group}".rstrip(".") + f"/{self.resource.name}"

    def report(self, error: InvalidInput, problems: Problems) -> None:
        """Record an error of this object, at the fields that caused it if they are known."""
        causes: Sequence[Cause] = getattr(error, "causes", ())
        for cause in causes:
            problems.add(_position(self.tree, cause.field), cause.field, cause.message)
        if not causes:
            problems.add(self.tree.place, self.name, error.message, remedy=error.remedy)


@dataclass(frozen=True, slots=True)
class Manifests:
    documents: list[Document]
    findings: list[Finding]

    @property
    def warnings(self) -> list[str]:
        return as_lines(self.findings)


@gc_paused()
def read_manifests(
    texts: Iterable[tuple[str, str]],
    *,
    namespace: str = "",
    values: Mapping[str, str] | None = None,
    generate_suffix: Callable[[], str] | None = None,
    stored_kinds: Callable[[], Sequence[ResourceType]] = tuple,
    rewrite: Callable[[Value], Value] = lambda tree: tree,
) -> Manifests:
    """Read manifests, given as (file name, text) pairs. See `load_objects` for the arguments.

    `stored_kinds` returns the swarm's custom resource types. It is called only if one is needed.
    `rewrite` is applied to each parsed document.

    Raises:
        InvalidManifest: lists every error with its position, or there is no object.
    """
    problems = Problems()
    context = DecodeContext(problems, namespace, generate_suffix)
    parsed = map(rewrite, parse_documents(texts, values or {}, problems))
    trees = list(deduplicate(_items(parsed), context))
    kinds = [
        kind
        for kind in KINDS
        if kind.is_stored and not kind.refusal and kind.name not in MANIFEST_KINDS
    ]
    stored_kinds = cache(stored_kinds)
    found: dict[int, Document] = {}
    # Pods look up PriorityClasses, and custom resources their definitions.
    is_later = [child_text(tree, "kind") not in {DEFINITION, "PriorityClass"} for tree in trees]
    for index in sorted(range(len(trees)), key=is_later.__getitem__):
        tree = trees[index]
        kind = _match(tree, kinds)
        if kind is None and _may_be_custom(child_text(tree, "apiVersion")):
            kind = _match(tree, stored_kinds())
        document = _by_schema(tree, kind, context) if kind else _by_decoder(tree, context)
        if document is not None:
            found[index] = document
            kinds += _defined_kinds(document, problems)
    context.warn_about_ignored()
    problems.raise_if_any()
    if not found:
        raise InvalidManifest("\n".join(["no object to apply", *problems.warnings]))
    return Manifests([found[index] for index in sorted(found)], problems.findings)


def read_edited(text: str, file: str, kind: ResourceType) -> Object:
    """Read the one object of an edited file. Raises InvalidManifest."""
    problems = Problems()
    tree = read_yaml(text, file)
    obj = to_json(tree, schema_for(kind), "", problems)
    if not isinstance(obj, dict):
        raise InvalidManifest(f"{file}: expected one {kind.name}")
    for cause in check_types({**obj, "status": None}, schema_for(kind)):
        problems.add(_position(tree, cause.field), cause.field, cause.message)
    problems.raise_if_any()
    return obj


def _items(trees: Iterable[Value]) -> Iterator[Value]:
    for tree in trees:
        items = child(tree, "items")
        if child_text(tree, "kind").endswith(LIST) and isinstance(items, SequenceNode):
            yield from _items(items)
        else:
            yield tree


def _match(tree: Value, kinds: Iterable[ResourceType]) -> ResourceType | None:
    name, version = child_text(tree, "kind"), child_text(tree, "apiVersion")
    return next(
        (kind for kind in kinds if kind.name == name and version in versions_of(kind)), None
    )


def _may_be_custom(api_version: str) -> bool:
    group = api_version.rpartition("/")[0]
    return "." in group and all(kind.group != group for kind in KINDS)


def _defined_kinds(document: Document, problems: Problems) -> list[ResourceType]:
    if document.kind.name != DEFINITION or check_types(document.object):
        return []
    definition = apply_defaults(document.object)
    causes = definition_errors(definition)
    for cause in causes:
        problems.add(_position(document.tree, cause.field), cause.field, cause.message)
    return [] if causes else [*filter(None, [custom_kind(definition)])]


def _by_decoder(tree: Value, context: DecodeContext) -> Document | None:
    builder = ApplyRequestBuilder()
    read_object(_without_managed_metadata(tree), context, builder)
    if not builder.objects:
        return None
    [decoded] = builder.objects
    kind = _KINDS_BY_NAME[decoded.kind.partition(".")[0]]
    if context.problems.is_clean:
        check_stacks(builder, context.problems)
    # The decoder has explained any error better than the schema could.
    problems = context.problems if context.problems.is_clean else Problems()
    document = _document(tree, kind, decoded.name, context.namespace, problems)
    return replace(document, parts=decoded.parts)


def _by_schema(tree: Value, kind: ResourceType, context: DecodeContext) -> Document:
    metadata = child(tree, "metadata")
    name, prefix = child_text(metadata, "name"), child_text(metadata, "generateName")
    if not name and prefix and context.generate_suffix:
        name = prefix + context.generate_suffix()
    if not name:
        context.problems.add(
            (metadata or tree).place, "metadata.name", "is missing", remedy="add it"
        )
    if kind.has_namespace and isinstance(metadata, MappingNode):
        context.namespace_of(Reader(metadata, "metadata", context.problems))
    return _document(tree, kind, name, context.namespace, context.problems)


def _document(
    tree: Value, kind: ResourceType, name: str, namespace: str, problems: Problems
) -> Document:
    schema = schema_for(kind, child_text(tree, "apiVersion"))
    obj = to_json(tree, schema, "", problems) | {"kind": kind.name}
    if not kind.custom_versions:
        obj.pop("status", None)
    for cause in check_types(obj, schema):
        problems.add(_position(tree, cause.field), cause.field, cause.message)
    metadata = obj["metadata"] if isinstance(obj.get("metadata"), dict) else {}
    namespace = metadata.pop("namespace", None) or namespace
    obj["metadata"] = (
        metadata | {"name": name} | ({"namespace": namespace} if kind.has_namespace else {})
    )
    if kind.name == "Secret" and problems.is_clean and (texts := obj.pop("stringData", None)):
        # A key that is later removed from the file can then be removed from the Secret.
        encoded = {
            key: base64.b64encode((text or "").encode()).decode() for key, text in texts.items()
        }
        obj["data"] = (obj.get("data") or {}) | encoded
    return Document(kind, obj, tree)


def _without_managed_metadata(tree: Value) -> Value:
    """Hide the metadata that the manager acts on from the decoder, which would warn about it."""
    metadata = child(tree, "metadata")
    if not isinstance(tree, MappingNode) or not isinstance(metadata, MappingNode):
        return tree
    kept = {key: entry for key, entry in metadata.entries.items() if key not in _MANAGED_METADATA}
    entry = replace(tree.entries["metadata"], value=MappingNode(metadata.place, kept))
    return MappingNode(tree.place, {**tree.entries, "metadata": entry})


def to_json(value: Value, schema: Schema, path: str, problems: Problems) -> Any:
    """Convert a tree. The schema decides whether `1.10` or `no` is text."""
    if isinstance(value, SequenceNode):
        items = schema.items or ANY
        return [to_json(item, items, f"{path}[{i}]", problems) for i, item in enumerate(value)]
    if isinstance(value, Scalar):
        return None if is_null_node(value) else _scalar(value, schema.type)
    result = {}
    for key, entry in value.entries.items():
        inner = f"{path}.{key}" if path else key
        if schema.allows(key):
            # Exported objects have a status, which is dropped whatever it contains.
            reported = Problems() if inner == "status" else problems
            result[key] = to_json(entry.value, schema.child(key), inner, reported)
        elif inner != "status":
            problems.unknown_key(entry.key_position, path or "top level", key, schema.properties)
    return result


def _scalar(scalar: Scalar, form: str) -> Any:
    text = scalar.text
    if form in {"string", "byte", "quantity", "date-time", "micro-time"}:
        return text
    integer = int(text, 8) if _OCTAL.fullmatch(text) else scalars.as_integer(text)
    candidates: Sequence[object] = ()
    if form in {"int32", "int64"} or (form == "int-or-string" and scalar.plain):
        candidates = (integer,)
    elif form == "boolean":
        candidates = (scalars.OLD_BOOLEANS.get(text.lower(), scalars.as_boolean(text.lower())),)
    elif form == "double":
        candidates = (integer, scalars.as_number(text))
    elif scalar.plain:
        candidates = (scalars.as_boolean(text), integer, scalars.as_number(text))
    return next((value for value in candidates if value is not None), text)


def _position(tree: Value, path: str) -> SourcePosition:
    """Return the position of the field at a path, or else of its nearest parent."""
    for index, key in _PATH_STEP.findall(path):
        found = child(tree, key)
        if index and isinstance(tree, SequenceNode):
            with suppress(IndexError):
                found = tree.items[int(index)]
        if found is None:
            break
        tree = found
    return tree.place
