"""Follows the values of stored variables and passwords through revisions, without a Compose text.

A spec does not say which variable has filled a field. A field of an earlier revision gets today's
text if the two differ only by old and new values, so a text that happens to contain an old value
stays as it is.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from itertools import chain, zip_longest
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from swarmpy.core.model.fields import is_map
from swarmpy.core.model.file_versions import family_of, version_number
from swarmpy.core.stack.spec_diff import items_by_key
from swarmpy.pb.objects_pb2 import Secret, StackRevision
from swarmpy.pb.specs_pb2 import StackSpec

DISTINCTIVE_CHARS: Final = 4
"""A shorter value occurs in many texts by chance."""
_TABLES: Final = ("services", "cron_jobs", "routes", "volumes", "configs", "secrets")
_SKIPPED_FIELDS: Final = frozenset({"image", "name", "source", "network", "id", "node_ids"})
"""A rollback returns images, and a reference has to match the name of its object."""

type Change = Callable[[str, str], str]
"""(A field's text, that of the same field in another message or "") -> its new text."""


class Replacement(NamedTuple):
    name: str
    """Of the variable."""
    old: str
    """Empty if it was not set."""
    new: str


def with_new_values(text: str, current: str, replacements: Sequence[Replacement]) -> str:
    """Return `current` if it is `text` with new values in place of old ones, or else `text`."""
    used = [one for one in replacements if one.new and one.new in current]
    if text == current or not used:
        return text
    replaced = {value for one in used if one.old for value in (one.old, one.new)}
    before, after = _masked(text, replaced), _masked(current, replaced)
    if before == after:
        return current
    # The text had a default, or nothing, in place of a variable that was not set.
    for one in (one for one in used if not one.old):
        head, found, tail = after.partition(one.new)
        if found and before.startswith(head) and before[len(head) :].endswith(tail):
            return current
    return text


def _masked(text: str, values: Iterable[str]) -> str:
    for value in sorted(values, key=lambda value: (-len(value), value)):
        text = text.replace(value, "\0")
    return text


def replace_values(
    spec: Message, current: Message, replacements: Sequence[Replacement]
) -> set[str]:
    """Give a spec the new values that the `current` one has, and return their variables."""
    names: set[str] = set()

    def replace(text: str, other: str) -> str:
        new = with_new_values(text, other, replacements)
        if new != text:
            names.update(x.name for x in replacements if new.count(x.new) > text.count(x.new))
        return new

    if replacements:
        _change_fields(spec, current, replace)
    return names


def returning_values(
    spec: StackSpec, current: StackSpec, replacements: Sequence[Replacement]
) -> set[str]:
    """Return the variables whose old value `spec` has in a field in which `current` lacks it."""
    found: set[str] = set()

    def search(text: str, other: str) -> str:
        found.update(one.name for one in replacements if _returns(one, text, other))
        return text

    _change_fields(spec, current, search)
    return found


def _returns(value: Replacement, text: str, current: str) -> bool:
    """Return whether a text has an old value that the `current` text of its field lacks."""
    if len(value.old) >= DISTINCTIVE_CHARS:
        return value.old in text and value.old not in current
    # A short value counts only as a whole word, in a field that has the new value today.
    is_replaced = _has_word(current, value.new) and not _has_word(current, value.old)
    return is_replaced and _has_word(text, value.old)


def _has_word(text: str, word: str) -> bool:
    return bool(word and re.search(rf"(?<!\w){re.escape(word)}(?!\w)", text))


def _change_fields(message: Message, other: Message, change: Change) -> None:
    """Pass the texts, contents and integers of a message through `change`, at any depth."""
    for field, value in message.ListFields():
        is_setting = isinstance(message, StackSpec) and field.name not in _TABLES
        if is_setting or field.name in _SKIPPED_FIELDS or field.enum_type:
            continue
        counterpart = getattr(other, field.name)
        if is_map(field):
            for key in list(value):
                if (new := _changed(value[key], counterpart.get(key), change)) != value[key]:
                    value[key] = new
        elif field.is_repeated and field.message_type:
            others = items_by_key(counterpart)
            for key, item in items_by_key(value).items():
                _changed(item, others.get(key), change)
        elif field.is_repeated:
            pairs = zip_longest(value, counterpart[: len(value)])
            value[:] = [_changed(item, one, change) for item, one in pairs]
        elif (new := _changed(value, counterpart, change)) != value:
            setattr(message, field.name, new)


def _changed(value: Any, counterpart: Any, change: Change) -> Any:
    """Return a field's new value. A message is changed in place."""
    if isinstance(value, Message):
        _change_fields(value, counterpart or type(value)(), change)
    elif isinstance(value, str):
        return change(value, counterpart or "")
    elif isinstance(value, bytes):
        return change(_text(value), _text(counterpart or b"")).encode(errors="surrogateescape")
    elif type(value) is int:
        return int(change(str(value), str(counterpart or 0)))
    return value


def later_values(
    target: StackRevision, undone: StackRevision, running: StackRevision
) -> list[Replacement]:
    """Return the stored variables that were changed after the release that a rollback undoes."""
    if not (undone.HasField("stored_values") and running.HasField("stored_values")):
        return []
    then, now = undone.stored_values.values, running.stored_values.values
    old = target.stored_values.values if target.HasField("stored_values") else then
    return [
        Replacement(name, old.get(name, ""), now.get(name, ""))
        for name in sorted({*then, *now})
        if now.get(name) not in {then.get(name), old.get(name)}
    ]


def values_in_use(spec: StackSpec, older: StackRevision, newer: StackRevision) -> dict[str, str]:
    """Return the variables of a spec that mixes two revisions. One that has both values is old."""
    old_values, new_values = older.stored_values.values, newer.stored_values.values
    replacements = (Replacement(x, old_values.get(x, ""), new_values[x]) for x in new_values)
    differing = [one for one in replacements if one.old != one.new]
    replaced = replace_values(deepcopy(older.spec), spec, differing)
    replaced -= returning_values(spec, newer.spec, differing)
    items = chain.from_iterable(getattr(spec, table) for table in _TABLES)
    data = b"".join(item.SerializeToString() for item in items)

    def occurs(value: str | None) -> bool:
        return bool(value and value.encode() in data)

    values = {}
    for name in {*old_values, *new_values}:
        old, new = old_values.get(name), new_values.get(name)
        # The fields may differ in more than values, so the whole spec is searched too.
        is_replaced = name in replaced or (not occurs(old) and (new is None or occurs(new)))
        if (value := new if is_replaced else old) is not None:
            values[name] = value
    return values


def unapplied_variables(
    running: StackRevision, stored: Mapping[str, str], secrets: Sequence[Secret] = ()
) -> Iterator[str]:
    """Yield the variables that a revision uses with another value than the stored one, or none.

    `secrets` are all versions of its stack's secrets.
    """
    if not running.HasField("stored_values"):
        return
    rotated = _rotated_contents(secrets)
    values = {name: rotated.get(one, one) for name, one in running.stored_values.values.items()}
    differing = [
        name for name in sorted({*stored, *values}) if stored.get(name) != values.get(name)
    ]
    if not differing:
        return
    used = {*re.findall(r"[\w.]+", running.spec.source), *running.inputs.set_variables}
    used.update(name for file in running.inputs.env_files for name in file.names)
    yield from (name for name in differing if name in used)


def _rotated_contents(secrets: Sequence[Secret]) -> dict[str, str]:
    """Return the earlier contents of the rotated secrets, each with the content of today."""
    newest = {family_of(row): row for row in sorted(secrets, key=version_number)}
    pairs = ((row, newest[family_of(row)]) for row in secrets)
    return {_text(old.spec.data): _text(new.spec.data) for old, new in pairs if new.is_rotated}


def _text(data: bytes) -> str:
    return data.decode(errors="surrogateescape")
