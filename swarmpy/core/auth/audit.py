"""Decides which control API calls are audited, describes them, and filters audit entries."""

import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final

from swarmpy.core.auth.audit_details import details_of
from swarmpy.core.auth.resources import proxy_permission
from swarmpy.errors import (
    InvalidInput,
    OutcomeUnknown,
    PermissionDenied,
    SwarmPyError,
    TokenRefused,
)
from swarmpy.pb.audit_pb2 import (
    AUDIT_OUTCOME_DENIED,
    AUDIT_OUTCOME_FAILED,
    AUDIT_OUTCOME_SUCCEEDED,
    AUDIT_OUTCOME_UNKNOWN,
    AuditEntries,
    AuditEntry,
    AuditQuery,
)
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    CheckAccessRequest,
    CreateAccountTokenRequest,
    DeleteObjectsRequest,
    ExecClientFrame,
    ProxyRequest,
    RemoveServiceRequest,
    RemoveStackRequest,
    RunTaskFrame,
    SetStoppedRequest,
    WatchRequest,
    WriteKubernetesObjectsRequest,
)
from swarmpy.pb.images_pb2 import PushImageRequest, RemovePushedImageRequest
from swarmpy.pb.users_pb2 import AddUserRequest, RemoveUserRequest

ADMINISTRATOR: Final = "system:admin"
"""The user name of callers with a manager's socket or certificate."""
ANONYMOUS: Final = "system:anonymous"
NODE_USER: Final = "system:node:"

OBJECTS_MAX: Final = 100
TEXT_MAX: Final = 500
LIMIT_DEFAULT: Final = 100
LIMIT_MAX: Final = 10_000
RESPONSE_MAX_BYTES: Final = 3 << 20
"""Below gRPC's default message limit."""

READ_PREFIXES: Final = (
    "Get", "List", "Explain", "Check", "Logs", "Watch", "Measure", "Resolve", "Convert",
    "NodeWhatIf", "Read",
)  # fmt: skip
"""Any other call counts as mutating, so a new one is audited unless it is listed here."""
SECRET_READS: Final = frozenset(
    {"GetSecret", "ListSecrets", "GetUnlockKey", "GetBackup", "ReadStackVariables"}
)
NAME_FIELDS: Final = frozenset({
    "service", "stack", "node", "task", "cron_job", "config", "secret", "network", "volume",
    "load_balancer", "receiver", "registry", "repository", "route", "account", "role", "target",
    "id",
})  # fmt: skip
"""The request fields that name an object. Only names are ever recorded."""


def is_always_audited(call: str) -> bool:
    """Return whether a call is recorded regardless of its arguments and outcome."""
    return call in SECRET_READS or not call.startswith(READ_PREFIXES)


def reads_secrets(request: WatchRequest) -> bool:
    """Return whether a watch covers secrets. If it lists `reads`, only those are considered."""
    if request.reads:
        return any(question.resource == "secrets" for question in request.reads)
    return not request.tables or "secrets" in request.tables


def describe(entry: AuditEntry, call: str, request: Any, name_of: Callable[[str], str]) -> None:
    """Fill in the verb, objects and details of a call. `name_of` turns a row id into a name."""
    verb, *words = re.findall("[A-Z][a-z]*", call.replace("PortForward", "Portforward"))
    if verb == "Batch":
        verb, *words = words
    entry.verb = verb.lower()
    if isinstance(request, SetStoppedRequest):
        entry.verb = "stop" if request.stopped else "start"
    entry.dry_run = getattr(request, "dry_run", False)
    kind = _singular("-".join(words).lower())
    questions = _access_checks(request)
    if questions:
        entry.verb = printable(questions[0].verb)
    names = _objects_of_checks(questions) if questions else _objects(kind, request, name_of)
    if isinstance(request, WriteKubernetesObjectsRequest):
        entry.verb = "delete" if all(write.delete for write in request.writes) else "apply"
        names = _kubernetes_objects(request)
    if isinstance(request, PushImageRequest):
        names = iter([f"image/{request.start.namespace}_{request.start.name}"])
    if isinstance(request, RemovePushedImageRequest):
        names = iter([f"image/{request.namespace}_{request.name}"])
    if isinstance(request, AddUserRequest | RemoveUserRequest):
        names = iter([f"user/{request.namespace}_{request.name}", *names])
    entry.objects.extend(_limited(names))
    if not entry.objects and kind:
        entry.objects.append(kind)
    entry.details.extend(_limited(details_of(request)))


def _limited(texts: Iterator[str]) -> Iterator[str]:
    yield from map(printable, islice(texts, OBJECTS_MAX))
    if omitted := sum(1 for _ in texts):
        yield f"and {omitted} more"


def _access_checks(request: Any) -> list[Any]:
    if isinstance(request, WatchRequest):
        return list(request.reads)
    if isinstance(request, ProxyRequest):
        return [proxy_permission(request)]
    if isinstance(request, CheckAccessRequest) and request.HasField("question"):
        return [request.question]
    return []


def _objects_of_checks(questions: Iterable[Any]) -> Iterator[str]:
    for item in questions:
        name = f"{item.namespace}_{item.name or '*'}" if item.namespace else item.name or "*"
        resource, slash, subresource = item.resource.partition("/")
        yield f"{_singular(resource)}/{name}{slash}{subresource}"


def _objects(kind: str, request: Any, name_of: Callable[[str], str]) -> Iterator[str]:
    match request:
        case ApplyObjectsRequest():
            yield from (f"stack/{name}" for name in request.declared)
            for holder in (request, *request.stacks):
                yield from _specs_in(holder)
            yield from (f"service/{item.service or item.stack + '_*'}" for item in request.care)
        case DeleteObjectsRequest():
            yield from (f"{item.kind.replace(' ', '-')}/{item.name}" for item in request.objects)
        case CreateAccountTokenRequest():
            yield f"account/{request.namespace}_{request.account}/token"
        case ExecClientFrame() | RunTaskFrame():
            yield from _objects_of_command(request, name_of)
        case SetStoppedRequest() | RemoveStackRequest() | RemoveServiceRequest():
            yield from _stopped_or_removed(request, name_of)
        case WatchRequest():
            yield from (f"{_singular(table)}/*" for table in request.tables or ["*"])
        case _:
            yield from _named_in_fields(kind, request, name_of)


def _named_in_fields(kind: str, request: Any, name_of: Callable[[str], str]) -> Iterator[str]:
    is_named = hasattr(request, "service") or hasattr(request, "stack")
    for field, value in request.ListFields():
        if field.name in NAME_FIELDS and isinstance(value, str):
            own = kind if field.name == "id" else field.name.replace("_", "-")
            yield f"{own}/{name_of(value)}"
        elif field.name in {"spec", "specs"} and not is_named:
            yield from (f"{kind}/{item.name}" for item in (value if field.is_repeated else [value]))


def _stopped_or_removed(
    request: SetStoppedRequest | RemoveStackRequest | RemoveServiceRequest,
    name_of: Callable[[str], str],
) -> Iterator[str]:
    if isinstance(request, SetStoppedRequest):
        if request.stack:
            yield f"stack/{request.stack}"
        yield from (f"service/{name_of(name)}" for name in request.services)
        return
    if isinstance(request, RemoveStackRequest):
        kind, name = "stack", name_of(request.stack)
    else:
        kind, name = "service", name_of(request.service)
    yield f"{kind}/{name}"
    if request.volumes:
        yield f"volume/{name}_*"


def _objects_of_command(
    frame: ExecClientFrame | RunTaskFrame, name_of: Callable[[str], str]
) -> Iterator[str]:
    if isinstance(frame, ExecClientFrame):
        yield f"task/{name_of(frame.start.task_id)}"
    else:
        yield f"service/{name_of(frame.start.target)}"
    if frame.start.user:
        yield f"container-user/{frame.start.user}"


def _kubernetes_objects(request: WriteKubernetesObjectsRequest) -> Iterator[str]:
    for write in request.writes:
        prefix = f"{write.namespace}_" if write.namespace else ""
        yield f"{write.kind.lower()}/{prefix}{write.name}"
    yield from _objects("", DeleteObjectsRequest(objects=request.native_deletes), str)


def _specs_in(holder: Any) -> Iterator[str]:
    for field, value in holder.ListFields():
        spec = field.message_type
        if spec is not None and spec.name.endswith("Spec") and field.name != "stacks":
            yield from (f"{_singular(field.name)}/{item.name}" for item in value)


def _singular(plural: str) -> str:
    plural = plural.replace("_", "-")
    return (
        re.sub("ies$", "y", plural)
        if plural.endswith("ies")
        else re.sub("(?<=ss)es$|(?<!s)s$", "", plural)
    )


def set_outcome(entry: AuditEntry, error: BaseException | None) -> None:
    """Fill in the outcome. Only a denial's message is kept: others may quote request content."""
    if error is None:
        entry.outcome = AUDIT_OUTCOME_SUCCEEDED
    elif isinstance(error, PermissionDenied | TokenRefused):
        entry.outcome, entry.error = AUDIT_OUTCOME_DENIED, printable(error.message)
    else:
        is_known = isinstance(error, SwarmPyError) and not isinstance(error, OutcomeUnknown)
        entry.outcome = AUDIT_OUTCOME_FAILED if is_known else AUDIT_OUTCOME_UNKNOWN
        entry.error = type(error).__name__


def printable(text: str) -> str:
    """Return a caller's text shortened, and with control characters escaped for terminals."""
    text = text[:TEXT_MAX]
    if text.isprintable():
        return text
    return "".join(item if item.isprintable() else ascii(item)[1:-1] for item in text)


def limit_of(query: AuditQuery) -> int:
    """Return the query's limit or the default. Raises InvalidInput if it is too large."""
    if query.limit > LIMIT_MAX:
        raise InvalidInput(
            f"limit: is {query.limit}, expected at most {LIMIT_MAX}",
            remedy="read older entries in a second query, with --until",
        )
    return query.limit or LIMIT_DEFAULT


def matches(query: AuditQuery, entry: AuditEntry) -> bool:
    """Return whether an entry passes all filters of a query."""
    request = "\n".join((entry.verb, *entry.objects, *entry.details))
    return (
        query.since_ms <= entry.at_ms <= (query.until_ms or entry.at_ms)
        and (query.user in entry.user or query.user in entry.impersonated_user)
        and query.source in {"", entry.source}
        and query.verb in {"", entry.verb}
        and all(word in request for word in query.object.split())
        and (not query.HasField("outcome") or query.outcome == entry.outcome)
    )


def merge(parts: Iterable[AuditEntries], limit: int) -> AuditEntries:
    """Return the newest entries of all parts that fit into one response, oldest first."""
    merged, entries = AuditEntries(), list[AuditEntry]()
    for part in parts:
        entries += part.entries
        merged.truncated |= part.truncated
        merged.warnings.extend(part.warnings)
    entries.sort(key=lambda entry: entry.at_ms)
    start, size = len(entries), 0
    while start > max(0, len(entries) - limit):
        size += entries[start - 1].ByteSize()
        if size > RESPONSE_MAX_BYTES:
            break
        start -= 1
    merged.entries.extend(entries[start:])
    merged.truncated |= start > 0
    return merged
