"""Selectors of labels and of fields, as people type them after -l and --field-selector.

app=web,tier!=db,env in (prod, test),zone notin (b),gpu,!legacy
status.phase=Running,spec.nodeName!=host-1
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns_columns import text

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
    """One condition on a value; None stands for one that is not there."""

    key: str
    values: frozenset[str | None]
    is_refusal: bool = False
    """The values are those that it must not have."""

    def holds(self, value: str | None) -> bool:
        return (value in self.values) is not self.is_refusal


def label_selector(typed: str) -> Callable[[Mapping[str, str]], bool]:
    """Return what says whether labels fit. Raises InvalidInput."""
    asked = [_requirement(part.strip()) for part in _COMMA.split(typed) if part.strip()]
    return lambda labels: all(one.holds(labels.get(one.key)) for one in asked)


def field_selector(typed: str) -> Callable[[Object], bool]:
    """Return what says whether an object's fields fit; one that is not there is "".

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
            raise InvalidInput(f"{part!r} is no field selector; write status.phase=Running")
        yield path.rstrip("!"), path.endswith("!"), value.removeprefix("=")


def _has(one: Object, path: str, value: str) -> bool:
    found = text(one, *path.split("."))
    if path in BOOLEAN_FIELDS:
        return (found or "false").lower() == (value or "false").lower()
    return found == value


def has_labels(one: Object, wanted: Mapping[str, str]) -> bool:
    """Say whether an object has all of these labels."""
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
        f"{typed!r} is no label selector",
        remedy="write app=web, tier!=db, env in (a,b), gpu or !gpu",
    )
