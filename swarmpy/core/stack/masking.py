"""Hides passwords and the values of variables in plans and histories, but not which ones changed.

A user can ask for the values of variables. The passwords of routes are always hidden.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from copy import deepcopy

from swarmpy.core.auth.masks import Masks
from swarmpy.core.model.pod import all_containers
from swarmpy.pb.control_pb2 import FieldChange, StackChange
from swarmpy.pb.http_pb2 import HttpFilter, HttpMatch, RouteSpec
from swarmpy.pb.objects_pb2 import Revision, StackRevision

HIDDEN = "(hidden)"

_VARIABLE = re.compile(r"(^|\.)environment\[|\.env\[\d+\]\.value$")
"""The path of a variable's value in a spec, or in a Kubernetes object."""
_INLINE = re.compile(r"""\benvironment: \{(?:'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|[^}'"])*(\}|.*)""")
"""The variables in the text of a whole container, which may be truncated."""
_PASSWORD_HASH = re.compile(r"""(\$+(2[abxy]?|apr1|[156])\$|\{SHA\})[^\s,'"\]}]*""")
"""A hash in one of the formats of htpasswd, which may be truncated."""
_CREDENTIAL_HEADER = "auth|cookie|key|password|secret|token"
_CREDENTIAL_LABEL = re.compile(
    rf"\[traefik\..*(auth\.users|customrequestheaders\..*({_CREDENTIAL_HEADER}).*)\]$",
    re.IGNORECASE,
)
"""The path of a label from which a route gets a password."""


def without_passwords(change: FieldChange) -> FieldChange:
    """Return a workload's change without the passwords that its labels give to routes."""
    if _CREDENTIAL_LABEL.search(change.field):
        before, after = change.before and "(old value)", change.after and "(new value)"
    else:
        before, after = (_PASSWORD_HASH.sub(HIDDEN, text) for text in (change.before, change.after))
    return FieldChange(field=change.field, before=before, after=after)


def masked_routes(*routes: RouteSpec) -> list[RouteSpec]:
    """Return copies in which each password is replaced with its number among those of all."""
    numbers: dict[str, int] = {}

    def hidden(value: str) -> str:
        return f"(hidden value {numbers.setdefault(value, len(numbers) + 1)})"

    copies = list(map(deepcopy, routes))
    for route in copies:
        _mask_matches(route.matches, hidden)
        for item in route.filters:
            _mask_filter(item, hidden)
    return copies


def _mask_matches(matches: Iterable[HttpMatch], hidden: Callable[[str], str]) -> None:
    for match in matches:
        _mask_matches(match.unless, hidden)
        for header in match.headers:
            if _is_credential(header.name):
                header.value = hidden(header.value)


def _mask_filter(item: HttpFilter, hidden: Callable[[str], str]) -> None:
    for index, user in enumerate(item.basic_auth.users):
        name, _, password = user.partition(":")
        item.basic_auth.users[index] = f"{name}:{hidden(password)}"
    for header in sorted(filter(_is_credential, item.headers.request)):
        item.headers.request[header] = hidden(item.headers.request[header])
    url, _, query = item.forward_auth.address.partition("?")
    if query:
        item.forward_auth.address = f"{url}?{hidden(query)}"


def _is_credential(header: str) -> bool:
    return bool(re.search(_CREDENTIAL_HEADER, header, re.IGNORECASE))


def masked(change: FieldChange) -> FieldChange:
    """Return a change without environment values, and without those of stored variables."""
    if change.HasField("masked"):
        change = change.masked
    if _VARIABLE.search(change.field):
        before, after = change.before and "(old value)", change.after and "(new value)"
    else:
        texts = change.before, change.after
        before, after = (_INLINE.sub(f"environment: {HIDDEN}", text) for text in texts)
    return FieldChange(field=change.field, before=before, after=after)


def add_masked_fields(changes: Iterable[StackChange], stored: Sequence[tuple[str, str]]) -> None:
    """Set `masked` in each field of a plan that has one of these stored values.

    An image is shown, because it says which release runs, and has no password.
    """
    if not stored:
        return
    masks = Masks((name, text) for name, value in stored for text in _spellings(value))
    for field in (field for change in changes for field in change.fields):
        texts = [field.before, field.after]
        hidden = [masks.without_copies(_without_cut_value(text, stored)) for text in texts]
        if hidden != texts and not field.field.endswith(".image"):
            field.masked.CopyFrom(FieldChange(field=field.field, before=hidden[0], after=hidden[1]))


def _spellings(value: str) -> Iterable[str]:
    """A plan has a value on one line, and within a mapping as Python writes it."""
    return dict.fromkeys((value.replace("\n", "\\n"), repr(value)[1:-1]))


def _without_cut_value(text: str, stored: Iterable[tuple[str, str]]) -> str:
    """Remove the beginning of a value from the end of a truncated text."""
    head = text.removesuffix("...")
    if head == text:
        return text
    values = [one for _, value in stored for one in _spellings(value)]
    for start in range(len(head)):
        if any(value.startswith(head[start:]) for value in values):
            return f"{head[:start]}..."
    return text


def mask_revisions(revisions: Iterable[Revision | StackRevision]) -> None:
    """Replace each value with its number among the variable's values, and hide the file's text."""
    from swarmpy.core.container.images import stack_tasks  # noqa: PLC0415  slow to import

    numbers: defaultdict[str, dict[str, int]] = defaultdict(dict)
    for revision in revisions:
        if isinstance(revision, StackRevision):
            tasks = stack_tasks(revision.spec)
            revision.spec.source = revision.spec.source and HIDDEN
        else:
            tasks = [revision.spec.task]
        for container in (one for task in tasks for one in all_containers(task)):
            for name, value in list(container.environment.items()):
                number = numbers[name].setdefault(value, len(numbers[name]) + 1)
                container.environment[name] = f"(hidden value {number})"
