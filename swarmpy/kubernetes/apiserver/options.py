"""Parses the options of mutating requests: Create-, Update-, Patch- and DeleteOptions.

An option that changes the outcome is either returned here or rejected; none is dropped.
Source: https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/delete-options/
"""

import json
import re
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Any

from starlette.datastructures import QueryParams

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.request import parse_json
from swarmpy.kubernetes.decode.load import UnknownFields
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.kubernetes.update.resource import Preconditions

DRY_RUN = "dryRun"
FIELD_VALIDATION = {
    "Strict": UnknownFields.REJECT,
    "Warn": UnknownFields.WARN,
    "Ignore": UnknownFields.IGNORE,
}
PROPAGATION_POLICIES = ("Background", "Foreground", "Orphan")
IGNORE_READ_ERRORS = "ignoreStoreReadErrorWithClusterBreakingPotential"
MANAGER_MAX_CHARS = 128
GRACE_MAX_S = 7 * 24 * 3600

_DELETE_FIELDS = ("gracePeriodSeconds", "orphanDependents", "propagationPolicy", IGNORE_READ_ERRORS)
_PRECONDITIONS = ("uid", "resourceVersion")
_SELECTORS = ("labelSelector", "fieldSelector")
_BOOLEANS = {"true": True, "1": True, "false": False, "0": False}


@dataclass(frozen=True, slots=True)
class DeleteOptions:
    dry_run: bool = False
    orphan: bool = False
    foreground: bool = False
    grace_s: int | None = None
    preconditions: Preconditions = field(default_factory=Preconditions)
    limit: int = 0
    """The most objects that a collection delete may remove; 0 is unlimited."""


def write_options(
    query: QueryParams, body: str, user_agent: str = "", *, is_apply: bool = False
) -> WriteOptions:
    """Return the options of a create, update or patch. Raises InvalidInput.

    A server-side apply is strict by default, because Kubernetes refuses its unknown fields.
    """
    _reject_misspelled(query, (DRY_RUN, "fieldValidation", "fieldManager", "force"))
    validation = _single(query, "fieldValidation") or ""
    if validation and validation not in FIELD_VALIDATION:
        raise _invalid("fieldValidation", validation, "Strict, Warn or Ignore")
    submitted = parse_json(body) if body.lstrip().startswith(("{", "[")) else None
    for name in submitted if isinstance(submitted, dict) else ():
        if _normalized(name) == _normalized(DRY_RUN):
            raise InvalidInput(
                f"{name} is not a field of the object", remedy="add ?dryRun=All to the URL"
            )
    if validation == "Strict" and body.lstrip().startswith(("{", "[")):
        json.loads(body, object_pairs_hook=_reject_duplicates)
    manager = _single(query, "fieldManager") or ""
    if len(manager) > MANAGER_MAX_CHARS or not manager.isprintable():
        raise _invalid("fieldManager", manager, f"at most {MANAGER_MAX_CHARS} printable characters")
    return WriteOptions(
        _dry_run(query.getlist(DRY_RUN)),
        FIELD_VALIDATION[validation or ("Strict" if is_apply else "Warn")],
        manager or user_agent.partition("/")[0][:MANAGER_MAX_CHARS] or "unknown",
        _boolean("force", _single(query, "force")),
        reason="changed",
    )


def delete_options(query: QueryParams, body: str) -> DeleteOptions:
    """Return the options of a DELETE, from its query and its body. Raises InvalidInput."""
    return _delete_options(query, parse_json(body) if body.strip() else None)


def eviction_options(query: QueryParams, body: str, pod_name: str) -> DeleteOptions:
    """Return the options of an eviction, from its query and its body. Raises InvalidInput."""
    known = ("apiVersion", "kind", "metadata", "deleteOptions")
    eviction = _fields("Eviction", parse_json(body) if body.strip() else None, known)
    metadata = eviction.get("metadata")
    name = metadata.get("name") if isinstance(metadata, dict) else None
    if name and name != pod_name:
        raise _invalid("metadata.name", name, f"{pod_name!r}, as in the URL")
    return _delete_options(query, eviction.get("deleteOptions"))


def reject_dry_run(query: QueryParams) -> None:
    """Raise InvalidInput if a request that cannot be simulated asks for a dry run."""
    if any(_normalized(name) == _normalized(DRY_RUN) for name in query):
        raise InvalidInput("dryRun is not supported for exec, attach and port-forward")


def _delete_options(query: QueryParams, body: Any) -> DeleteOptions:
    _reject_misspelled(query, (DRY_RUN, *_DELETE_FIELDS, *_SELECTORS))
    known = ("apiVersion", "kind", DRY_RUN, "preconditions", *_DELETE_FIELDS)
    given = _fields("DeleteOptions", body, known)
    if given.get("kind") not in (None, "", "DeleteOptions"):
        raise _invalid("kind", given["kind"], "DeleteOptions")
    dry_run = [_dry_run(query.getlist(DRY_RUN)), _dry_run(given.get(DRY_RUN, []))]
    grace_s, orphan, policy, unsafe = (_merged(query, given, name) for name in _DELETE_FIELDS)
    if policy is not None and policy not in PROPAGATION_POLICIES:
        raise _invalid("propagationPolicy", policy, "Background, Foreground or Orphan")
    if policy is not None and orphan is not None:
        raise InvalidInput("orphanDependents and propagationPolicy cannot both be set")
    if _boolean(IGNORE_READ_ERRORS, unsafe):
        raise InvalidInput(f"{IGNORE_READ_ERRORS} is not supported", remedy="remove it")
    for name in _SELECTORS:
        _single(query, name)
    if query.get("continue") or query.get("resourceVersionMatch") == "Exact":
        raise InvalidInput(
            "continue and resourceVersionMatch=Exact are not supported in a delete",
            remedy="delete the objects by name, with preconditions",
        )
    return DeleteOptions(
        dry_run=any(dry_run),
        orphan=policy == "Orphan" or _boolean("orphanDependents", orphan),
        foreground=policy == "Foreground",
        grace_s=_grace_s(grace_s),
        preconditions=_preconditions(query, given.get("preconditions")),
        limit=_integer("limit", _single(query, "limit") or "0"),
    )


def _preconditions(query: QueryParams, body: Any) -> Preconditions:
    given = _fields("preconditions", body, _PRECONDITIONS)
    for name, value in given.items():
        if not isinstance(value, str):
            raise _invalid(f"preconditions.{name}", value, "a string")
    # In the query, resourceVersion is a list option and not a precondition.
    return Preconditions(_merged(query, given, "uid"), given.get("resourceVersion"))


def _dry_run(values: Any) -> bool:
    if not isinstance(values, list):
        raise _invalid(DRY_RUN, values, 'the list ["All"]')
    for value in values:
        if value != "All":
            raise _invalid(DRY_RUN, value, "All")
    return bool(values)


def _grace_s(value: str | None) -> int | None:
    if value is None:
        return None
    seconds = _integer("gracePeriodSeconds", value)
    if seconds > GRACE_MAX_S:
        raise _invalid("gracePeriodSeconds", seconds, f"at most {GRACE_MAX_S}")
    return 1 if seconds < 0 else seconds  # as in Kubernetes


def _integer(name: str, value: str) -> int:
    if not re.fullmatch(r"-?[0-9]{1,18}", value):
        raise _invalid(name, value, "an integer")
    return int(value)


def _boolean(name: str, value: str | None) -> bool:
    if value is not None and value.lower() not in _BOOLEANS:
        raise _invalid(name, value, "true or false")
    return value is not None and _BOOLEANS[value.lower()]


def _merged(query: QueryParams, body: Object, name: str) -> str | None:
    """Return an option as text, from the query or the body. The two must not disagree."""
    in_query = _single(query, name)
    if name not in body:
        return in_query
    in_body: str = body[name] if isinstance(body[name], str) else json.dumps(body[name])
    if in_query is not None and in_query.lower() != in_body.lower():
        raise InvalidInput(f"{name} is {in_query!r} in the URL but {in_body!r} in the body")
    return in_body


def _single(query: QueryParams, name: str) -> str | None:
    if len(set(query.getlist(name))) > 1:
        raise InvalidInput(f"{name} is given several times with different values")
    return query.get(name)


def _fields(type_name: str, value: Any, known: Collection[str]) -> Object:
    """Return the non-null fields of an optional JSON object, which must all be known."""
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise _invalid(type_name, value, "an object")
    for name in value:
        if name not in known:
            raise InvalidInput(
                f"unknown field {name!r} in {type_name}: expected {', '.join(known)}"
            )
    return {name: item for name, item in value.items() if item is not None}


def _reject_misspelled(query: QueryParams, options: Iterable[str]) -> None:
    """Reject parameters such as `dry_run`; ignoring one would turn a dry run into a write."""
    spelling = {_normalized(name): name for name in options}
    for name in query:
        correct = spelling.get(_normalized(name), name)
        if correct != name:
            raise InvalidInput(f"unknown query parameter {name!r}", remedy=f"write {correct}")


def _reject_duplicates(pairs: list[tuple[str, Any]]) -> None:
    for name, count in Counter(name for name, _ in pairs).items():
        if count > 1:
            raise InvalidInput(f"duplicate field {name!r}", remedy="remove one of them")


def _normalized(name: str) -> str:
    return re.sub(r"[^a-z]", "", name.lower())


def _invalid(name: str, value: Any, expected: str) -> InvalidInput:
    return InvalidInput(f"invalid {name} {value!r}: expected {expected}")
