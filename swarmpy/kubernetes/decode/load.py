"""Loads Kubernetes manifests into one apply request.

All errors are reported together, each with its file, line and column. That includes the errors that
the managers' validation would find. This module also reads the sources named by `-f` and translates
the outcome of a request into kubectl's terms.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from swarmpy.core.validation.stack import faults_of_roles, faults_of_stack
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.objects import read_object
from swarmpy.kubernetes.decode.request import Asked, AskedObject, aim_at_averages
from swarmpy.kubernetes.decode.services import warn_of_shared_ports
from swarmpy.kubernetes.decode.slash_comments import read_tolerantly
from swarmpy.kubernetes.decode.volume_claims import bind
from swarmpy.manifest.json_text import json_as_yaml
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import is_nothing
from swarmpy.manifest.text_file import name_of, read_text
from swarmpy.manifest.tree import Fields, Place, Scalar, Value
from swarmpy.pb.control_pb2 import StackChange

MISSING = "not found"
WORDS = {
    "created": "created",
    "updated": "configured",
    "unchanged": "unchanged",
    "removed": "deleted",
    "missing": MISSING,
}


def results(
    objects: Iterable[AskedObject], changes: Iterable[StackChange]
) -> Iterator[tuple[str, str]]:
    """Yield a pair such as ("deployment.apps/web", "created") for each object.

    An object's outcome is that of its first swarm object, or "configured" if only another of its
    swarm objects changed.
    """
    actions = {(change.kind, change.name): change.action for change in changes}
    for one in objects:
        parts = [(part.kind, part.name) for part in one.parts]
        first, *others = [actions[part] for part in parts if part in actions] or ["unchanged"]
        is_changed = first == "unchanged" and set(others) - {"unchanged"}
        yield f"{one.kind}/{one.name}", WORDS["updated" if is_changed else first]


KINDS = {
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
_LINE = re.compile(r"(\w+)\[(.+?)\]\.?(.*)")
"""Matches a validation error such as `services[shop_web].task.containers[0].user: ...`."""


def check_stacks(asked: Asked, problems: Problems) -> None:
    """Run the managers' validation and record each error at the object that caused it."""
    objects = {(part.kind, part.name): one for one in asked.objects for part in one.parts}
    faults = [faults_of_stack(stack) for stack in asked.stacks.values()]
    for one in (*faults, faults_of_roles(asked.roles, asked.role_bindings)):
        for line in one.lines:
            match = _LINE.fullmatch(line)
            field, name, what = match.groups() if match else ("",) * 3
            found = objects.get((KINDS.get(field, ""), name))
            if found is None:
                one.raise_any()
            else:
                problems.add(found.place, f"{found.kind}/{found.name}", what)


ENDINGS = frozenset({".json", ".yaml", ".yml", ".ymal", ".yam"})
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
    files = sorted(path for path in found if path.suffix in ENDINGS and path.is_file())
    if not files:
        hint = "" if recursive else ", or use -R to include subdirectories"
        raise InvalidInput(f"{directory} contains no manifest", remedy=f"name a file{hint}")
    for path in files:
        yield str(path), read_text(path)


_OF_HELM = re.compile(r"\{\{-? *(\.(Values|Release|Chart)\.|(include|template|if|with|range) )")
_NEXT_IN_JSON = re.compile(r"(?<=\})(\s*\n)(?=\{)")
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

    def unknown_key(self, place: Place, path: str, key: str, known: Iterable[str]) -> None:
        if self._unknown_fields is UnknownFields.REJECT:
            super().unknown_key(place, path, key, known)
        elif self._unknown_fields is UnknownFields.WARN:
            self.warn(place, path, f"{UNKNOWN_FIELD} {key!r}")


@dataclass(frozen=True, slots=True)
class LoadedObjects:
    asked: Asked
    warnings: list[str]
    """Non-fatal problems, formatted as `file:line:col path: message`."""


def load_objects(
    texts: Iterable[tuple[str, str]],
    *,
    namespace: str = "",
    values: Mapping[str, str] | None = None,
    new_ending: Callable[[], str] | None = None,
    unknown_fields: UnknownFields = UnknownFields.REJECT,
) -> LoadedObjects:
    """Decode manifests, given as (file name, text) pairs.

    `namespace` applies to objects that specify none. `values` are substituted for <NAME> and
    ${NAME}. `generate_suffix` completes a `generateName`; without it, every object needs a name.

    Raises:
        InvalidManifest: lists every error with its position, or there is no object.
    """
    problems = _Problems(unknown_fields)
    context = Context(problems, namespace, new_ending)
    asked = Asked()
    documents: list[Value] = []
    for file, text in texts:
        for name, value in (values or {}).items():
            text = text.replace(f"<{name}>", value).replace(f"${{{name}}}", value)  # noqa: PLW2901
        try:
            documents += _documents(text, file, problems)
        except InvalidManifest as wrong:
            if _OF_HELM.search(text):
                remedy = "render it first: helm template CHART | swarmpy apply -f -"
                raise InvalidManifest(
                    f"{wrong.message}: this looks like a Helm template", remedy=remedy
                ) from wrong
            raise
    found = list(_newest(documents, context))
    for document in sorted(found, key=_is_named_by_none):
        read_object(document, context, asked)
    bind(asked)
    stacks = asked.stacks.values()
    aim_at_averages(stacks, asked.averages, problems)
    warn_of_shared_ports(asked, problems)
    context.warn_of_ignored()
    if problems.is_clean:
        check_stacks(asked, problems)
    problems.raise_if_any()
    if not asked.objects:
        raise InvalidManifest("\n".join(["no object to apply", *problems.warnings]))
    return LoadedObjects(asked, problems.warnings)


def _documents(text: str, file: str, problems: Problems) -> list[Value]:
    """Return the documents of a file. Separators are only added to text that is invalid as is."""
    try:
        return read_tolerantly(text, file, problems)
    except InvalidManifest:
        if not _NEXT_IN_JSON.search(text):
            raise
    return read_tolerantly(_NEXT_IN_JSON.sub(r"\1--- ", json_as_yaml(text)), file, problems)


def _newest(documents: Iterable[Value], context: Context) -> Iterator[Value]:
    """Yield each object once. If it is defined more than once, the last definition wins."""
    found: dict[tuple[str, ...], Value] = {}
    for document in documents:
        if is_nothing(document):
            continue
        identity = _identity(document, context)
        if identity in found:
            first = found.pop(identity).place
            message = f"is defined again; the definition at {first} is ignored"
            context.problems.warn(document.place, "/".join(identity[1:]), message)
        found[identity] = document
    yield from found.values()


def _identity(document: Value, context: Context) -> tuple[str, ...]:
    """Return group, kind, namespace and name, or the position of an object without a name."""
    metadata = _at(document, "metadata")
    name = _text(_at(metadata, "name"))
    if not name:
        return (str(document.place),)
    group = _text(_at(document, "apiVersion")).rpartition("/")[0]
    namespace = _text(_at(metadata, "namespace")) or context.namespace
    return group, _text(_at(document, "kind")), namespace, name


def _is_named_by_none(document: Value) -> bool:
    """Sort key that puts PriorityClasses first, because pods look them up while being decoded."""
    return _text(_at(document, "kind")) != "PriorityClass"


def _at(value: Value | None, key: str) -> Value | None:
    entry = value.entries.get(key) if isinstance(value, Fields) else None
    return entry.value if entry else None


def _text(value: Value | None) -> str:
    return value.text if isinstance(value, Scalar) else ""
