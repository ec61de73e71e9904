"""Replaces passwords and other values in specs with masks such as `<hidden:DB_PASSWORD>`.

A mask names its variable, and has a number if that has several values: `<hidden:DB_PASSWORD#2>`.
Masking the same object again gives the same masks, so one that is written back can be undone.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache
from typing import Any, Final

from swarmpy.core.model.field_search import PACKAGE_PREFIX, names_in
from swarmpy.core.model.service import STACK_LABEL

MASK: Final = re.compile(r"<hidden:[\w.-]+(?:#\d+)?>")
MASK_PREFIX: Final = b"<hidden:"
WORD_MIN_CHARS: Final = 4
"""A shorter value, such as 1 or yes, is not looked for in other text unless it is a password."""
DISTINCT_CHARS: Final = 8
"""A value of this length is also found as a part of a word."""

_CREDENTIAL: Final = r"pass|pwd|secret|token|key|auth|credential"
_OPTION: Final = re.compile(rf"(?i)\b(\w*(?:{_CREDENTIAL})\w*)=([^,\s]+)|://[^/:@\s]*:([^/@\s]+)@")
"""A password among the options of a mount, or in a URL."""

ENVIRONMENT, OPTIONS, TEXT, LABELS, JSON = "environment", "options", "text", "labels", "json"
_FIELDS: Final = {
    "ContainerSpec.environment": ENVIRONMENT,
    **dict.fromkeys(
        ("VolumeSpec.options", "Volume.other_options", "ContainerSpec.log_options",
         "HttpAction.headers", "HeaderChange.request"),
        OPTIONS,
    ),
    **dict.fromkeys(
        ("ContainerSpec.command", "ContainerSpec.args", "HealthCheck.test", "ExecAction.command",
         "HttpAction.path", "BackupCommand.args", "ForwardAuth.address", "HeaderMatch.value",
         "BasicAuth.users", "ConfigSpec.data", "ConfigSpec.entries", "TaskStatus.error",
         "FailingCheck.output", "StackSpec.source", "Stack.source"),
        TEXT,
    ),
    **dict.fromkeys(
        ("ServiceSpec.labels", "CronJobSpec.labels", "ContainerSpec.labels", "VolumeSpec.labels",
         "ServiceSpec.annotations", "HostOptions.annotations", "Task.service_labels",
         "MapChanges.set"),
        LABELS,
    ),
    "DockerSpec.json": JSON,
}  # fmt: skip
"""The fields that can have such values -> how they are masked."""
_JSON_KEYS: Final = {
    **dict.fromkeys(("command", "args", "Command", "Args", "Test"), TEXT),
    **dict.fromkeys(("annotations", "Labels"), LABELS),
    **dict.fromkeys(("Options", "DriverOpts", "mountOptions"), OPTIONS),
}
"""The same for Kubernetes' and Docker's JSON. Their variables are in `env` and `Env`."""

type Change = Callable[[str, str, str], str]
"""Takes how a text is masked, its key in a mapping, and the text. Returns its replacement."""


def is_credential(name: str) -> bool:
    return bool(re.search(_CREDENTIAL, name, re.IGNORECASE))


class Masks:
    """The masks of one object, or of the revisions of one."""

    def __init__(self, stored: Iterable[tuple[str, str]], *, only_stored: bool = False) -> None:
        """`stored` are the names and values of a stack's variables, the current ones first."""
        self._only_stored = only_stored
        self.values: dict[str, str] = {}
        """By mask."""
        self._masks: dict[tuple[str, str], str] = {}
        self._copies: dict[str, dict[str, str]] = {TEXT: {}, LABELS: {}}
        """The masks of the values that are looked for in other text."""
        self._patterns: dict[str, re.Pattern[str]] = {}
        self._stored = dict.fromkeys(stored)
        for name, value in self._stored:
            self._look_for(name, value, (TEXT, LABELS))

    def mask_of(self, name: str, value: str) -> str:
        if (name, value) not in self._masks:
            label = re.sub(r"[^\w.-]", "_", name, flags=re.ASCII) or "value"
            mask, number = f"<hidden:{label}>", 1
            while mask in self.values:
                number += 1
                mask = f"<hidden:{label}#{number}>"
            self._masks[name, value], self.values[mask] = mask, value
        return self._masks[name, value]

    def hide(self, message: Any) -> None:
        """Mask a mutable message."""
        if not self._only_stored:
            change_texts(message, self._collect)
        change_texts(message, self._masked)

    def hide_in_json(self, value: Any) -> Any:
        """Return a Kubernetes object with masks."""
        change_json(value, self._collect)
        return change_json(value, self._masked)

    def without_copies(self, text: str, kind: str = TEXT) -> str:
        """Return a text without the values that are known so far."""
        copies = self._copies[kind]
        if not copies:
            return text
        if kind not in self._patterns:
            longest_first = sorted(copies, key=len, reverse=True)
            choices = (_pattern_of(value, copies[value]) for value in longest_first)
            self._patterns[kind] = re.compile("|".join((MASK.pattern, *choices)))
        return self._patterns[kind].sub(lambda found: copies.get(found[0], found[0]), text)

    def _look_for(self, name: str, value: str, kinds: Iterable[str]) -> None:
        if value.strip() and (len(value) >= WORD_MIN_CHARS or is_credential(name)):
            for kind in kinds:
                self._copies[kind].setdefault(value, self.mask_of(name, value))
            self._patterns.clear()

    def _collect(self, kind: str, key: str, text: str) -> str:
        if kind == ENVIRONMENT:
            # Selectors need the labels, which often repeat an ordinary variable.
            self._look_for(key, text, (TEXT, LABELS) if is_credential(key) else (TEXT,))
        return text

    def _masked(self, kind: str, key: str, text: str) -> str:
        if not text or key == STACK_LABEL:
            return text
        if kind == ENVIRONMENT and (key, text) in self._stored:
            return self.mask_of(key, text)  # however short it is
        if not self._only_stored:
            if kind == ENVIRONMENT or (kind == OPTIONS and is_credential(key)):
                return self.mask_of(key, text)
            if kind == OPTIONS:
                text = _OPTION.sub(self._masked_option, text)
        return self.without_copies(text, LABELS if kind == LABELS else TEXT)

    def _masked_option(self, found: re.Match[str]) -> str:
        if found[1]:
            return f"{found[1]}={self.mask_of(found[1], found[2])}"
        return found[0].removesuffix(f"{found[3]}@") + f"{self.mask_of('password', found[3])}@"

    def restored(self, _kind: str, _key: str, text: str) -> str:
        """Implement `Change`: undo these masks, and leave the others."""
        return MASK.sub(lambda found: self.values.get(found[0], found[0]), text)


def _pattern_of(value: str, mask: str) -> str:
    """A password can follow a flag without a space, as in `mysql -pVALUE`."""
    is_distinct = len(value) >= (WORD_MIN_CHARS if is_credential(mask) else DISTINCT_CHARS)
    return re.escape(value) if is_distinct else rf"(?<!\w){re.escape(value)}(?!\w)"


def change_texts(message: Any, change: Change) -> None:
    """Replace each text in a mutable message that can have a masked value, at any depth."""
    for field, kind in _fields_of(message.DESCRIPTOR):
        name, value = field.name, getattr(message, field.name)
        if not (message.HasField(name) if field.has_presence else value):
            continue
        if not kind:
            for item in value if field.is_repeated else (value,):
                change_texts(item, change)
        elif field.message_type is not None:  # a map
            # The node fills in the fields of a pod, which the Kubernetes API shows as references.
            kept = message.pod_fields if kind == ENVIRONMENT else ()
            for key in sorted(set(value).difference(kept)):
                value[key] = _changed(kind, key, value[key], change)
        elif field.is_repeated:
            value[:] = [_changed(kind, "", item, change) for item in value]
        else:
            setattr(message, name, _changed(kind, "", value, change))


@cache
def _fields_of(descriptor: Any) -> tuple[tuple[Any, str], ...]:
    """Return the fields in `_FIELDS` with their kind, and with "" those that lead to one."""

    def find() -> Iterator[tuple[Any, str]]:
        for field in descriptor.fields:
            inner = field.message_type
            if kind := _FIELDS.get(field.full_name.removeprefix(PACKAGE_PREFIX)):
                yield field, kind
            elif inner and not inner.GetOptions().map_entry and names_in(inner) & _FIELDS.keys():
                yield field, ""

    return tuple(find())


def _changed(kind: str, key: str, value: str | bytes, change: Change) -> Any:
    if isinstance(value, bytes):
        text = change(kind, key, value.decode(errors="surrogateescape"))
        return text.encode(errors="surrogateescape")
    # An annotation can be a copy of its whole object, or of a pod template.
    if kind in {JSON, LABELS} and value.startswith("{"):
        with suppress(ValueError, RecursionError):
            document = json.loads(value)
            changed = change_json(document, change)
            value = value if changed == document else json.dumps(changed, sort_keys=True)
    return value if kind == JSON else change(kind, key, value)


def change_json(value: Any, change: Change, kind: str = "", key: str = "") -> Any:
    """Like `change_texts`, for a Kubernetes object or a spec of Docker. Return a copy."""
    if isinstance(value, list):
        return [change_json(item, change, kind, key) for item in value]
    if isinstance(value, str) and key == "Env":
        name, equals, text = value.partition("=")
        return name + equals + change(ENVIRONMENT, name, text)
    if isinstance(value, str):
        return _changed(kind, key, value, change) if kind else value
    if not isinstance(value, dict):
        return value
    if key in {"env", "httpHeaders"} and isinstance(value.get("value"), str):
        how = ENVIRONMENT if key == "env" else OPTIONS
        return {**value, "value": change(how, str(value.get("name")), value["value"])}
    return {
        name: change_json(item, change, kind or _JSON_KEYS.get(name, ""), name)
        for name, item in value.items()
    }
