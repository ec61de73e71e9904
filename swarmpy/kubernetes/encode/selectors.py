"""Selects objects by namespace, name, label selector (-l) and field selector.

app=web,tier!=db,env in (prod, test),zone notin (b),gpu,!legacy
status.phase=Running,spec.nodeName!=host-1
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.errors import Ambiguous, InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import field_text
from swarmpy.kubernetes.encode.event import last_seen_s
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.volume import FORMER_NAME
from swarmpy.kubernetes.machinery.schema import get_path

BOOLEAN_FIELDS = frozenset({"spec.hostNetwork", "spec.unschedulable"})
STANDARD_FIELDS = BOOLEAN_FIELDS | {
    "involvedObject.apiVersion", "involvedObject.fieldPath", "involvedObject.kind",
    "involvedObject.name", "involvedObject.namespace", "involvedObject.resourceVersion",
    "involvedObject.uid", "metadata.name", "metadata.namespace", "reason", "reportingComponent",
    "source.component", "spec.clusterIP", "spec.nodeName", "spec.restartPolicy",
    "spec.schedulerName", "spec.serviceAccountName", "spec.type", "status.nominatedNodeName",
    "status.phase", "status.podIP", "status.podIPs", "status.replicas", "status.successful",
    "type",
}  # fmt: skip
"""The field labels of Kubernetes. They are valid even while no object has the field."""
_KEY = r"[A-Za-z0-9][\w./-]*"
_SET = re.compile(rf"({_KEY})\s+(in|notin)\s*\(([^()]*)\)")
_EQUALITY = re.compile(rf"({_KEY})\s*(==|=|!=)\s*([\w.-]*)")
_EXISTENCE = re.compile(rf"(!?)\s*({_KEY})")
_COMMA = re.compile(r",(?![^(]*\))")


@dataclass(frozen=True, slots=True)
class Requirement:
    """One condition of a label selector. The value None stands for an absent label."""

    key: str
    values: frozenset[str | None]
    negated: bool = False
    """If true, the label must have none of the values."""

    def matches(self, value: str | None) -> bool:
        return (value in self.values) is not self.negated


def label_selector(expression: str) -> Callable[[Mapping[str, str]], bool]:
    """Parse a label selector into a predicate on labels. Raises InvalidInput."""
    requirements = [_requirement(part.strip()) for part in _COMMA.split(expression) if part.strip()]
    return lambda labels: all(
        requirement.matches(labels.get(requirement.key)) for requirement in requirements
    )


def field_selector(expression: str) -> Callable[[Object], bool]:
    """Parse a field selector into a predicate on objects. An absent field counts as "".

    Raises:
        InvalidInput
    """
    terms = list(_field_terms(expression))
    return lambda obj: all(
        _field_equals(obj, path, value) is not negated for path, negated, value in terms
    )


def check_selectors(
    labels: str, fields: str, objects: Collection[Object], kind: ResourceType | None = None
) -> None:
    """Reject selectors that would match everything by mistake, such as `metadata.nmae!=keep`.

    `objects` are all objects of the kind. Raises InvalidInput.
    """
    for expression in (labels, fields):
        if expression.strip() and not expression.replace(",", "").strip():
            raise InvalidInput(f"invalid selector {expression!r}: it has no requirement")
    versions = kind.custom_versions.values() if kind else ()
    selectable = STANDARD_FIELDS.union(*(version.selectable_fields for version in versions))
    for path, _, _ in _field_terms(fields):
        is_known = path in selectable or any(field_text(obj, *path.split(".")) for obj in objects)
        if objects and not is_known:
            raise InvalidInput(
                f"field label not supported: {path}", remedy="use a field such as metadata.name"
            )


def _field_terms(expression: str) -> Iterator[tuple[str, bool, str]]:
    """Yield the path of each term, whether it is negated, and its value."""
    for part in filter(None, expression.split(",")):
        path, equals, value = part.partition("=")
        if not equals or not path.strip("! "):
            raise InvalidInput(
                f"invalid field selector {part!r}: expected a term such as status.phase=Running"
            )
        yield path.rstrip("!"), path.endswith("!"), value.removeprefix("=")


def _field_equals(obj: Object, path: str, value: str) -> bool:
    found = field_text(obj, *path.split("."))
    if path in BOOLEAN_FIELDS or isinstance(get_path(obj, path), bool):
        return (found or "false").lower() == (value or "false").lower()
    return found == value


def has_labels(obj: Object, required: Mapping[str, str]) -> bool:
    """Return whether an object has all of these labels."""
    labels: Mapping[str, str] = obj["metadata"].get("labels", {})
    return required.items() <= labels.items()


def _requirement(expression: str) -> Requirement:
    if match := _SET.fullmatch(expression):
        values = frozenset(value.strip() for value in match[3].split(","))
        return Requirement(match[1], values, negated=match[2] == "notin")
    if match := _EQUALITY.fullmatch(expression):
        return Requirement(match[1], frozenset([match[3]]), negated=match[2] == "!=")
    if match := _EXISTENCE.fullmatch(expression):
        return Requirement(match[2], frozenset([None]), negated=not match[1])
    raise InvalidInput(
        f"invalid label selector {expression!r}",
        remedy="write app=web, tier!=db, env in (a,b), gpu or !gpu",
    )


@dataclass(frozen=True, slots=True)
class Selection:
    """The namespace, label selector and field selector that choose objects of a kind."""

    namespace: str | None
    """None means all namespaces."""
    labels: str = ""
    fields: str = ""

    @property
    def is_by_name(self) -> bool:
        """Whether it only selects one name."""
        terms = [(path, negated) for path, negated, _ in _field_terms(self.fields)]
        return terms == [("metadata.name", False)] and not self.labels

    def predicate(self, kind: ResourceType) -> Callable[[Object], bool]:
        """Return a function that tells whether an object matches. Raises InvalidInput."""
        checks: list[Callable[[Object], bool]] = []
        if kind.has_namespace and self.namespace is not None:
            checks.append(lambda obj: obj["metadata"]["namespace"] == self.namespace)
        if self.labels:
            matches_labels = label_selector(self.labels)
            checks.append(lambda obj: matches_labels(obj["metadata"].get("labels", {})))
        if self.fields:
            checks.append(field_selector(self.fields))
        if len(checks) < 2:
            return checks[0] if checks else lambda _obj: True
        return lambda obj: all(check(obj) for check in checks)

    def filter(self, kind: ResourceType, objects: Iterable[Object]) -> list[Object]:
        """Return the matching objects, sorted by name (except events). Raises InvalidInput."""
        found = list(filter(self.predicate(kind), objects))
        if kind.name == "Event":
            return sorted(found, key=last_seen_s)
        return sorted(found, key=lambda obj: (obj["metadata"].get("namespace", ""), _name(obj)))


def find_by_name(
    kind: ResourceType, objects: Sequence[Object], names: Sequence[str]
) -> list[Object]:
    """Return the objects with these names or UIDs.

    Raises:
        NotFound: lists every name that does not exist.
        Ambiguous: several objects have the same name, one of them outside any stack.
    """
    former = ((obj["metadata"].get("annotations", {}).get(FORMER_NAME), obj) for obj in objects)
    by_name = {name: obj for name, obj in former if name and kind.name == "PersistentVolumeClaim"}
    by_name.update((_name(obj), obj) for obj in objects)
    by_name.update((obj["metadata"]["uid"], obj) for obj in objects)
    missing = [name for name in names if name not in by_name]
    if missing:
        resource = f"{kind.plural}.{kind.group}".rstrip(".")
        raise NotFound("\n".join(f'{resource} "{name}" not found' for name in missing))
    for name in names:
        uids = [obj["metadata"]["uid"] for obj in objects if _name(obj) == name]
        if len(uids) > 1:
            raise Ambiguous(f"{len(uids)} {kind.plural} are named {name}", remedy=" or ".join(uids))
    return [by_name[name] for name in names]


def _name(obj: Object) -> str:
    name: str = obj["metadata"]["name"]
    return name
