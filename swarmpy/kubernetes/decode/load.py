"""Loads Kubernetes manifests into one apply request.

All errors are reported together, each with its file, line and column. That includes the errors that
the managers' validation would find. This module also reads the sources named by `-f` and translates
the outcome of a request into kubectl's terms.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from swarmpy.core.findings.catalogue.manifest import DEFINED_TWICE
from swarmpy.core.validation.stack import role_errors, stack_errors
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.objects import read_object
from swarmpy.kubernetes.decode.request import (
    ApplyRequestBuilder,
    ManifestObject,
    resolve_average_targets,
)
from swarmpy.kubernetes.decode.services import warn_about_port_conflicts
from swarmpy.kubernetes.decode.slash_comments import read_tolerantly
from swarmpy.kubernetes.decode.volume_claims import bind_claims
from swarmpy.manifest.json_text import json_as_yaml
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import is_null_node
from swarmpy.manifest.text_file import name_of, read_text
from swarmpy.manifest.tree import Scalar, SourcePosition, Value, child
from swarmpy.pb.control_pb2 import StackChange

MISSING = "not found"
OUTCOMES = {
    "created": "created",
    "updated": "configured",
    "unchanged": "unchanged",
    "removed": "deleted",
    "missing": MISSING,
}


def apply_outcomes(
    objects: Iterable[ManifestObject], changes: Iterable[StackChange]
) -> Iterator[tuple[str, str]]:
    """Yield a pair such as ("deployment.apps/web", "created") for each object.

    An object's outcome is that of its first swarm object, or "configured" if only another of its
    swarm objects changed.
    """
    actions = {(change.kind, change.name): change.action for change in changes}
    for obj in objects:
        parts = [(part.kind, part.name) for part in obj.parts]
        first, *others = [actions[part] for part in parts if part in actions] or ["unchanged"]
        is_changed = first == "unchanged" and set(others) - {"unchanged"}
        yield f"{obj.kind}/{obj.name}", OUTCOMES["updated" if is_changed else first]


OBJECT_KINDS = {
    "services": "service",
    "cron_jobs": "cron job",
    "configs": "config",
    "secrets": "secret",
    "volumes": "volume",
    "load_balancers": "load balancer",
    "routes": "route",
    "network_policies": "network policy",
    "accounts": "account",
    "roles": "role",
    "role_bindings": "role binding",
}
"""StackSpec field -> the `ObjectName.kind` of its entries."""
_VALIDATION_ERROR = re.compile(r"(\w+)\[(.+?)\]\.?(.*)")
"""Matches a validation error such as `services[shop_web].task.containers[0].user: ...`."""


def check_stacks(builder: ApplyRequestBuilder, problems: Problems) -> None:
    """Run the managers' validation and record each error at the object that caused it."""
    objects = {(part.kind, part.name): entry for entry in builder.objects for part in entry.parts}
    errors = [stack_errors(stack) for stack in builder.stacks.values()]
    for entry in (*errors, role_errors(builder.roles, builder.role_bindings)):
        for line in entry.lines:
            match = _VALIDATION_ERROR.fullmatch(line)
            field, name, message = match.groups() if match else ("",) * 3
            found = objects.get((OBJECT_KINDS.get(field, ""), name))
            if found is None:
                entry.raise_any()
            else:
                problems.add(found.place, f"{found.kind}/{found.name}", message)


MANIFEST_EXTENSIONS = frozenset({".json", ".yaml", ".yml", ".ymal", ".yam"})
"""Extensions of the files that are read from a directory, including common typos."""


def read_sources(files: Sequence[str], *, recursive: bool = False) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each file. `-` is standard input.

    Raises:
        InvalidInput: no file is given, or a directory contains no manifest.
        InvalidManifest: a file cannot be read.
    """
    if not files:
        raise InvalidInput("no manifest was given", remedy="use -f FILE")
    for name in files:
        path = Path(name)
        if name.startswith(("http://", "https://")):
            raise InvalidInput(
                f"cannot read {name}: URLs are not supported", remedy=f"curl -L {name} | ... -f -"
            )
        elif path.is_dir():
            yield from _in_directory(path, recursive=recursive)
        else:
            yield name_of(path), read_text(path)


def _in_directory(directory: Path, *, recursive: bool) -> Iterator[tuple[str, str]]:
    found = directory.rglob("*") if recursive else directory.iterdir()
    files = sorted(path for path in found if path.suffix in MANIFEST_EXTENSIONS and path.is_file())
    if not files:
        hint = "" if recursive else ", or use -R to include subdirectories"
        raise InvalidInput(f"{directory} contains no manifest", remedy=f"name a file{hint}")
    for path in files:
        yield str(path), read_text(path)


_HELM_TEMPLATE = re.compile(
    r"\{\{-? *(\.(Values|Release|Chart)\.|(include|template|if|with|range) )"
)
_JSON_BOUNDARY = re.compile(r"(?<=\})(\s*\n)(?=\{)")
"""The boundary between concatenated JSON objects, as jq prints them. YAML needs `---` there."""


UNKNOWN_FIELD = "ignored unknown field"


class UnknownFields(Enum):
    """How fields that no reader knows are handled: `fieldValidation` in Kubernetes."""

    REJECT = auto()
    WARN = auto()
    IGNORE = auto()


class _Problems(Problems):
    def __init__(self, unknown_fields: UnknownFields) -> None:
        super().__init__()
        self._unknown_fields = unknown_fields

    def unknown_key(self, place: SourcePosition, path: str, key: str, known: Iterable[str]) -> None:
        if self._unknown_fields is UnknownFields.REJECT:
            super().unknown_key(place, path, key, known)
        elif self._unknown_fields is UnknownFields.WARN:
            self.warn(place, path, f"{UNKNOWN_FIELD} {key!r}")


@dataclass(frozen=True, slots=True)
class LoadedObjects:
    builder: ApplyRequestBuilder
    warnings: list[str]
    """Non-fatal problems, formatted as `file:line:col path: message`."""
    unenforced: list[str]
    """As in `DecodeContext`."""


def load_objects(
    texts: Iterable[tuple[str, str]],
    *,
    namespace: str = "",
    values: Mapping[str, str] | None = None,
    generate_suffix: Callable[[], str] | None = None,
    unknown_fields: UnknownFields = UnknownFields.REJECT,
) -> LoadedObjects:
    """Decode manifests, given as (file name, text) pairs.

    `namespace` applies to objects that specify none. `values` are substituted for <NAME> and
    ${NAME}. `generate_suffix` completes a `generateName`; without it, every object needs a name.

    Raises:
        InvalidManifest: lists every error with its position, or there is no object.
    """
    problems = _Problems(unknown_fields)
    context = DecodeContext(problems, namespace, generate_suffix)
    builder = ApplyRequestBuilder()
    found = list(deduplicate(parse_documents(texts, values or {}, problems), context))
    for document in sorted(found, key=_decode_order):
        read_object(document, context, builder)
    bind_claims(builder)
    stacks = builder.stacks.values()
    resolve_average_targets(stacks, builder.averages, problems)
    warn_about_port_conflicts(builder, problems)
    context.warn_about_ignored()
    if problems.is_clean:
        check_stacks(builder, problems)
    problems.raise_if_any()
    if not builder.objects:
        raise InvalidManifest("\n".join(["no object to apply", *problems.warnings]))
    return LoadedObjects(builder, problems.warnings, context.unenforced)


def parse_documents(
    texts: Iterable[tuple[str, str]], values: Mapping[str, str], problems: Problems
) -> list[Value]:
    """Return the documents of all files, with `values` substituted. Raises InvalidManifest."""
    documents: list[Value] = []
    for file, text in texts:
        for name, value in values.items():
            text = text.replace(f"<{name}>", value).replace(f"${{{name}}}", value)  # noqa: PLW2901
        try:
            documents += _documents(text, file, problems)
        except InvalidManifest as error:
            if _HELM_TEMPLATE.search(text):
                remedy = "render it first: helm template CHART | swarmpy apply -f -"
                raise InvalidManifest(
                    f"{error.message}: this looks like a Helm template", remedy=remedy
                ) from error
            raise
    return documents


def _documents(text: str, file: str, problems: Problems) -> list[Value]:
    """Return the documents of a file. Separators are only added to text that is invalid as is."""
    try:
        return read_tolerantly(text, file, problems)
    except InvalidManifest:
        if not _JSON_BOUNDARY.search(text):
            raise
    return read_tolerantly(_JSON_BOUNDARY.sub(r"\1--- ", json_as_yaml(text)), file, problems)


def deduplicate(documents: Iterable[Value], context: DecodeContext) -> Iterator[Value]:
    """Yield each object once. If it is defined more than once, the last definition wins."""
    found: dict[tuple[str, ...], Value] = {}
    for document in documents:
        if is_null_node(document):
            continue
        identity = _identity(document, context)
        if identity in found:
            first = found.pop(identity).place
            message = f"is defined again; the definition at {first} is ignored"
            context.problems.warn(document.place, "/".join(identity[1:]), message, DEFINED_TWICE)
        found[identity] = document
    yield from found.values()


def _identity(document: Value, context: DecodeContext) -> tuple[str, ...]:
    """Return group, kind, namespace and name, or the position of an object without a name."""
    metadata = child(document, "metadata")
    name = _text(child(metadata, "name"))
    if not name:
        return (str(document.place),)
    group = _text(child(document, "apiVersion")).rpartition("/")[0]
    namespace = _text(child(metadata, "namespace")) or context.namespace
    return group, _text(child(document, "kind")), namespace, name


def _decode_order(document: Value) -> bool:
    """Sort key that puts PriorityClasses first, because pods look them up while being decoded."""
    return _text(child(document, "kind")) != "PriorityClass"


def _text(value: Value | None) -> str:
    return value.text if isinstance(value, Scalar) else ""
