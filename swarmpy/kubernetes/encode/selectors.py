"""Selects objects by namespace, name, label selector (-l) and field selector.

app=web,tier!=db,env in (prod, test),zone notin (b),gpu,!legacy
status.phase=Running,spec.nodeName!=host-1
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.errors import Ambiguous, InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import text
from swarmpy.kubernetes.encode.kind import Kind

BOOLEAN_FIELDS = frozenset({"spec.hostNetwork", "spec.unschedulable"})
STANDARD_FIELDS = BOOLEAN_FIELDS | {
    "involvedObject.apiVersion", "involvedObject.fieldPath", "involvedObject.kind",
    "involvedObject.name", "involvedObject.namespace", "involvedObject.resourceVersion",
    "involvedObject.uid", "metadata.name", "metadata.namespace", "reason", "reportingComponent",
    "source", "spec.clusterIP", "spec.nodeName", "spec.restartPolicy", "spec.schedulerName",
    "spec.serviceAccountName", "spec.type", "status.nominatedNodeName", "status.phase",
    "status.podIP", "status.podIPs", "status.replicas", "status.successful", "type",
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
    is_refusal: bool = False
    """If true, the label must have none of the values."""

    def holds(self, value: str | None) -> bool:
        return (value in self.values) is not self.is_refusal


def label_selector(typed: str) -> Callable[[Mapping[str, str]], bool]:
    """Parse a label selector into a predicate on labels. Raises InvalidInput."""
    asked = [_requirement(part.strip()) for part in _COMMA.split(typed) if part.strip()]
    return lambda labels: all(one.holds(labels.get(one.key)) for one in asked)


def field_selector(typed: str) -> Callable[[Object], bool]:
    """Parse a field selector into a predicate on objects. An absent field counts as "".

    Raises:
        InvalidInput
    """
    terms = list(_field_terms(typed))
    return lambda one: all(_has(one, path, value) is not no for path, no, value in terms)


def check_selectors(labels: str, fields: str, objects: Collection[Object]) -> None:
    """Reject selectors that would match everything by mistake, such as `metadata.nmae!=keep`.

    `objects` are all objects of the kind. Raises InvalidInput.
    """
    for typed in (labels, fields):
        if typed.strip() and not typed.replace(",", "").strip():
            raise InvalidInput(f"invalid selector {typed!r}: it has no requirement")
    for path, _, _ in _field_terms(fields):
        is_known = path in STANDARD_FIELDS or any(text(one, *path.split(".")) for one in objects)
        if objects and not is_known:
            raise InvalidInput(
                f"field label not supported: {path}", remedy="use a field such as metadata.name"
            )


def _field_terms(typed: str) -> Iterator[tuple[str, bool, str]]:
    """Yield the path of each term, whether it is negated, and its value."""
    for part in filter(None, typed.split(",")):
        path, equals, value = part.partition("=")
        if not equals or not path.strip("! "):
            raise InvalidInput(
                f"invalid field selector {part!r}: expected a term such as status.phase=Running"
            )
        yield path.rstrip("!"), path.endswith("!"), value.removeprefix("=")


def _has(one: Object, path: str, value: str) -> bool:
    found = text(one, *path.split("."))
    if path in BOOLEAN_FIELDS:
        return (found or "false").lower() == (value or "false").lower()
    return found == value


def has_labels(one: Object, wanted: Mapping[str, str]) -> bool:
    """Return whether an object has all of these labels."""
    labels: Mapping[str, str] = one["metadata"].get("labels", {})
    return wanted.items() <= labels.items()


def _requirement(typed: str) -> Requirement:
    if found := _SET.fullmatch(typed):
        values = frozenset(value.strip() for value in found[3].split(","))
        return Requirement(found[1], values, is_refusal=found[2] == "notin")
    if found := _EQUALITY.fullmatch(typed):
        return Requirement(found[1], frozenset([found[3]]), is_refusal=found[2] == "!=")
    if found := _EXISTENCE.fullmatch(typed):
        return Requirement(found[2], frozenset([None]), is_refusal=not found[1])
    raise InvalidInput(
        f"invalid label selector {typed!r}",
        remedy="write app=web, tier!=db, env in (a,b), gpu or !gpu",
    )


@dataclass(frozen=True, slots=True)
class Wanted:
    """The namespace, label selector and field selector that choose objects of a kind."""

    namespace: str | None
    """None means all namespaces."""
    labels: str = ""
    fields: str = ""

    def filter(self, kind: Kind, objects: Iterable[Object]) -> list[Object]:
        """Return the matching objects, sorted by name (except events). Raises InvalidInput."""
        checks: list[Callable[[Object], bool]] = []
        if kind.has_namespace and self.namespace is not None:
            checks.append(lambda one: one["metadata"]["namespace"] == self.namespace)
        if self.labels:
            fits = label_selector(self.labels)
            checks.append(lambda one: fits(one["metadata"].get("labels", {})))
        if self.fields:
            checks.append(field_selector(self.fields))
        found = [one for one in objects if all(check(one) for check in checks)]
        if kind.name == "Event":
            return found
        return sorted(found, key=lambda one: (one["metadata"].get("namespace", ""), _name(one)))


def pick(kind: Kind, objects: Sequence[Object], names: Sequence[str]) -> list[Object]:
    """Return the objects with these names or UIDs.

    Raises:
        NotFound: lists every name that does not exist.
        Ambiguous: several objects have the same name, one of them outside any stack.
    """
    called = {_name(one): one for one in objects}
    called.update((one["metadata"]["uid"], one) for one in objects)
    missing = [name for name in names if name not in called]
    if missing:
        resource = f"{kind.plural}.{kind.group}".rstrip(".")
        raise NotFound("\n".join(f'{resource} "{name}" not found' for name in missing))
    for name in names:
        uids = [one["metadata"]["uid"] for one in objects if _name(one) == name]
        if len(uids) > 1:
            raise Ambiguous(f"{len(uids)} {kind.plural} are named {name}", remedy=" or ".join(uids))
    return [called[name] for name in names]


def _name(one: Object) -> str:
    name: str = one["metadata"]["name"]
    return name
