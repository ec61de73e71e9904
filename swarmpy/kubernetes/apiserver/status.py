"""Builds Kubernetes Status objects, mainly from SwarmPy errors.

Source: https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/status/
"""

import json
import re
from dataclasses import asdict
from typing import Any

from swarmpy.errors import (
    AlreadyExists,
    InvalidInput,
    NotFound,
    PermissionDenied,
    StateConflict,
    SwarmPyError,
    TimedOut,
    TokenRefused,
    Unavailable,
)
from swarmpy.kubernetes.encode.metadata import omit_empty
from swarmpy.kubernetes.machinery.errors import Cause, Expired, InvalidObject
from swarmpy.kubernetes.update.resource import ResourcePath


class MethodNotAllowed(InvalidInput):
    pass


class TooLarge(InvalidInput):
    pass


class UnsupportedMediaType(InvalidInput):
    pass


REASONS: tuple[tuple[type[SwarmPyError], int, str], ...] = (
    (InvalidObject, 422, "Invalid"),
    (MethodNotAllowed, 405, "MethodNotAllowed"),
    (TooLarge, 413, "RequestEntityTooLarge"),
    (UnsupportedMediaType, 415, "UnsupportedMediaType"),
    (Expired, 410, "Expired"),
    (InvalidInput, 400, "BadRequest"),
    (AlreadyExists, 409, "AlreadyExists"),
    (StateConflict, 409, "Conflict"),
    (NotFound, 404, "NotFound"),
    (TokenRefused, 401, "Unauthorized"),
    (PermissionDenied, 403, "Forbidden"),
    (Unavailable, 503, "ServiceUnavailable"),
    (TimedOut, 504, "Timeout"),
    (SwarmPyError, 500, "InternalError"),
)
"""Error class, HTTP status code and Status reason. The first matching class applies."""


_INVALID = re.compile(r'(?P<kind>[^. ]+)\.?(?P<group>\S*) "(?P<name>.*?)" is invalid: ')
_NAMED = re.compile(r'(?P<kind>[^. ]+)\.?(?P<group>\S*) "(?P<name>.*?)" (not found|already exists)')
MODIFIED = (
    "the object has been modified; please apply your changes to the latest version and try again"
)
"""Many controllers recognize a conflict by this text."""


def status_of(error: SwarmPyError, resource: ResourcePath | None = None) -> dict[str, Any]:
    """Return the Status for an error of a request about `resource`, with the remedy."""
    code, reason = next((code, reason) for cls, code, reason in REASONS if isinstance(error, cls))
    message = f"{error.message} ({error.remedy})" if error.remedy else error.message
    if "webhook_status" in error.fields:
        given: dict[str, Any] = json.loads(error.fields["webhook_status"])
        status = failure(code, reason, message) | given
        return {name: value for name, value in status.items() if value != ""}
    causes: list[Cause] = list(getattr(error, "causes", ()))
    details: dict[str, Any] = {}
    if code == 400 and resource and "paths" in error.fields:  # the leader's validation
        code, reason, details = 422, "Invalid", _details(resource, resource.kind.name)
        lines = (line.partition(": ") for line in error.message.splitlines())
        causes = [Cause(field, "FieldValueInvalid", text) for field, _, text in lines]
    elif causes and (subject := _INVALID.match(message)):
        # kubectl prints these details instead of the message, so they are useless without causes.
        details = omit_empty(**subject.groupdict())
    elif code in {404, 409} and (subject := _NAMED.match(message)):
        details = omit_empty(**subject.groupdict())
    elif resource and not causes and reason in {"AlreadyExists", "Conflict", "Forbidden"}:
        details = _details(resource, resource.kind.plural)
        if error.fields.get("precondition") == "resourceVersion":
            plural = f"{resource.kind.plural}.{resource.kind.group}".rstrip(".")
            message = f'Operation cannot be fulfilled on {plural} "{resource.name}": {MODIFIED}'
    details |= omit_empty(causes=[asdict(cause) for cause in causes])
    return failure(code, reason, message) | omit_empty(details=details)


def _details(resource: ResourcePath, kind: str) -> dict[str, Any]:
    return omit_empty(name=resource.name, group=resource.kind.group, kind=kind)


def failure(code: int, reason: str, message: str) -> dict[str, Any]:
    return {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Failure",
        "message": message,
        "reason": reason,
        "code": code,
    }


def success(resource: ResourcePath, uid: str) -> dict[str, Any]:
    """Return the Status for a successful deletion."""
    return {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": _details(resource, resource.kind.plural) | {"uid": uid},
    }
