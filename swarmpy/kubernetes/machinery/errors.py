"""Field errors, in the form that Kubernetes reports in `Status.details.causes`."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Self

from swarmpy.errors import Conflict, InvalidInput


@dataclass(frozen=True, slots=True)
class Cause:
    """One entry of `Status.details.causes`; `dataclasses.asdict` gives its JSON form."""

    field: str
    reason: str
    message: str

    def __str__(self) -> str:
        return f"{self.field}: {self.message}"


class InvalidObject(InvalidInput):
    """An object failed validation: HTTP 422 with the reason Invalid."""

    causes: Sequence[Cause] = ()

    @classmethod
    def from_causes(cls, obj: dict[str, Any], causes: Sequence[Cause]) -> Self:
        group = str(obj.get("apiVersion", "")).rpartition("/")[0]
        kind = f"{obj.get('kind')}.{group}".rstrip(".")
        metadata = obj.get("metadata")
        name = metadata.get("name", "") if isinstance(metadata, dict) else ""
        error = cls(f'{kind} "{name}" is invalid: {aggregate([str(one) for one in causes])}')
        error.causes = causes
        return error


class UndecodableObject(InvalidInput):
    """An object has an unknown field or a value of the wrong type."""


class ApplyConflict(Conflict):
    """Server-side apply would change fields that other managers own: HTTP 409."""

    causes: Sequence[Cause] = ()


class Expired(Conflict):
    """The history of changes does not include a resource version: HTTP 410."""

    @classmethod
    def of(cls, version: int) -> Self:
        return cls(f"too old resource version: {version}", remedy="list again")


def aggregate(messages: Sequence[str]) -> str:
    """Join messages as Kubernetes does: without duplicates, and in brackets if several remain."""
    unique = list(dict.fromkeys(messages))
    return unique[0] if len(unique) == 1 else f"[{', '.join(unique)}]"


def invalid(field: str, value: Any, detail: str) -> Cause:
    return Cause(field, "FieldValueInvalid", f"Invalid value: {compact_json(value)}: {detail}")


def required(field: str) -> Cause:
    return Cause(field, "FieldValueRequired", "Required value")


def unsupported(field: str, value: Any, supported: Iterable[str]) -> Cause:
    choices = ", ".join(map(compact_json, supported))
    message = f"Unsupported value: {compact_json(value)}: supported values: {choices}"
    return Cause(field, "FieldValueNotSupported", message)


def forbidden(field: str, detail: str) -> Cause:
    return Cause(field, "FieldValueForbidden", f"Forbidden: {detail}")


def compact_json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False, default=str)
