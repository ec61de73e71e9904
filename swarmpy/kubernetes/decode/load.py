"""From the text of manifests to one request: all faults at once, with file, line and column.

Finds the texts of manifests: files, directories and standard input, as `-f` names them.

Finds the object that the swarm would refuse, so that it is named with its place in the file.

Says what became of each object of a manifest, in kubectl's words.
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
    """Yield ("deployment.apps/web", "created") for each object. What became of it is what became of
    the first thing that it is in the swarm; or it was changed, if another one was.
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
"""Field of a stack's spec -> what an object is called that is there."""
_LINE = re.compile(r"(\w+)\[(.+?)\]\.?(.*)")
"""services[shop_web].task.containers[0].user: is wrong, expected another; correct it"""


def check_stacks(asked: Asked, problems: Problems) -> None:
    """Record what the swarm would refuse of all that is asked for, at the objects that ask."""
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
                problems.add(found.place, f"{found.kind}/{found.name}", what.replace("; ", ", "))


ENDINGS = frozenset({".json", ".yaml", ".yml", ".ymal", ".yam"})
"""Of files that are read in a directory; a slip of the pen hides none."""


def read_sources(files: Sequence[str], *, recursive: bool = False) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each file. `-` is standard input.

    Raises:
        InvalidInput: no file is named, or a directory has none.
        InvalidManifest: one cannot be read.
    """
    if not files:
        raise InvalidInput("no manifest was given", remedy="-f FILE")
    for name in files:
        path = Path(name)
        if name.startswith(("http://", "https://")):
            raise InvalidInput(f"{name} is on another machine", remedy=f"curl -L {name} | ... -f -")
        elif path.is_dir():
            yield from _in_directory(path, recursive=recursive)
        else:
            yield name_of(path), read_text(path)


def _in_directory(directory: Path, *, recursive: bool) -> Iterator[tuple[str, str]]:
    found = directory.rglob("*") if recursive else directory.iterdir()
    files = sorted(path for path in found if path.suffix in ENDINGS and path.is_file())
    if not files:
        hint = "" if recursive else "; -R looks below it, too"
        raise InvalidInput(f"{directory} has no manifest in it", remedy=f"name a file{hint}")
    for path in files:
        yield str(path), read_text(path)


_OF_HELM = re.compile(r"\{\{-? *(\.(Values|Release|Chart)\.|(include|template|if|with|range) )")
_NEXT_IN_JSON = re.compile(r"(?<=\})(\s*\n)(?=\{)")
"""Where an object ends and another begins, as jq writes them: YAML wants to be told."""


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
    """`file:line:col path: message`, for people; none of them stops anything."""


def load_objects(
    texts: Iterable[tuple[str, str]],
    *,
    namespace: str = "",
    values: Mapping[str, str] | None = None,
    new_ending: Callable[[], str] | None = None,
    unknown_fields: UnknownFields = UnknownFields.REJECT,
) -> LoadedObjects:
    """Return all that manifests ask for. `texts` are names of files, or what stands for them, and
    their texts; `namespace` is that of objects without one; `values` fill in <NAME> and ${NAME}.
    `new_ending` makes up the ends of names; without it each object must say its own.

    Raises:
        InvalidManifest: every fault with its place; or there is no object.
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
                    f"{wrong.message}: a template of Helm's", remedy=remedy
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
    """Yield each object once: of those that are there again, as it is written last."""
    found: dict[tuple[str, ...], Value] = {}
    for document in documents:
        if is_nothing(document):
            continue
        identity = _identity(document, context)
        if identity in found:
            first = found.pop(identity).place
            message = f"is there again; what {first} says is passed over"
            context.problems.warn(document.place, "/".join(identity[1:]), message)
        found[identity] = document
    yield from found.values()


def _identity(document: Value, context: Context) -> tuple[str, ...]:
    """Return group, kind, namespace and name; of what has none, its place."""
    metadata = _at(document, "metadata")
    name = _text(_at(metadata, "name"))
    if not name:
        return (str(document.place),)
    group = _text(_at(document, "apiVersion")).rpartition("/")[0]
    namespace = _text(_at(metadata, "namespace")) or context.namespace
    return group, _text(_at(document, "kind")), namespace, name


def _is_named_by_none(document: Value) -> bool:
    """Say whether no pod has to know of an object when it is read itself."""
    return _text(_at(document, "kind")) != "PriorityClass"


def _at(value: Value | None, key: str) -> Value | None:
    entry = value.entries.get(key) if isinstance(value, Fields) else None
    return entry.value if entry else None


def _text(value: Value | None) -> str:
    return value.text if isinstance(value, Scalar) else ""
