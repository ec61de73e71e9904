"""Reads what people type: durations, sizes, labels, limits. A mistake is a usage error.

Reads the content of a config or secret: a file, or stdin as `-`.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import typer

from swarmpy.core.scheduler.taint import EFFECTS
from swarmpy.errors import InvalidInput
from swarmpy.manifest import units
from swarmpy.manifest.dotenv import read_raw
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    Dependency,
    DeviceRequest,
    NetworkAttachment,
    Ulimit,
)
from swarmpy.pb.types_pb2 import (
    TAINT_EFFECT_UNSPECIFIED,
    TOLERATION_OPERATOR_EQUAL,
    TOLERATION_OPERATOR_EXISTS,
    Budget,
    Taint,
    Toleration,
)

CONTENT_BYTES = 1 << 20
"""A config or secret is replicated to every manager."""


def read_given(file: str) -> bytes:
    """Return the bytes. Raises InvalidInput when there are none, or too many."""
    try:
        if file == "-":
            data = sys.stdin.buffer.read(CONTENT_BYTES + 1)
        else:
            with Path(file).open("rb") as opened:
                data = opened.read(CONTENT_BYTES + 1)
    except OSError as error:
        raise InvalidInput(f"{file}: {error.strerror}") from error
    if len(data) > CONTENT_BYTES:
        raise InvalidInput(
            f"{file} has more than {CONTENT_BYTES} bytes", remedy="put large files in a volume"
        )
    return data


CONDITIONS = {
    "started": DEPENDENCY_CONDITION_STARTED,
    "healthy": DEPENDENCY_CONDITION_HEALTHY,
    "completed": DEPENDENCY_CONDITION_COMPLETED,
}

_DURATION = re.compile(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m(?!s))?(?:(\d+(?:\.\d+)?)s)?(?:(\d+)ms)?")
_DURATION_UNITS_S = (86400.0, 3600.0, 60.0, 1.0, 0.001)
_SIZE = re.compile(r"(\d+(?:\.\d+)?)\s*(?:([kmgt])(?:i?b)?|b)?", re.IGNORECASE)
_SIZE_UNITS = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}


def duration_s(text: str) -> float:
    """Return seconds; a bare number is seconds."""
    if re.fullmatch(r"\d+(\.\d+)?", text):
        return float(text)
    match = _DURATION.fullmatch(text)
    if not text or match is None:
        raise typer.BadParameter(f"{text!r} is not a duration; write 90s, 1h30m or 500ms")
    return sum(
        float(number) * unit_s
        for number, unit_s in zip(match.groups(), _DURATION_UNITS_S, strict=True)
        if number
    )


def budget(text: str) -> Budget:
    """Return a number of tasks, or a share of them: "3" or "25%"."""
    found = units.budget(text)
    if found is None:
        raise typer.BadParameter(f"{text!r} is no number of tasks; write 3 or 25%")
    return found


def ratio(text: str) -> float:
    """Return a share: 0.7 for "70%" or "0.7"."""
    found = units.ratio(text)
    if found is None:
        raise typer.BadParameter(f"{text!r} is no share; write 70% or 0.7")
    return found


def size_bytes(text: str) -> int:
    """Return bytes; k, m, g and t are powers of 1024."""
    match = _SIZE.fullmatch(text.strip())
    if match is None:
        raise typer.BadParameter(f"{text!r} is not a size; write 512m or 1.5g")
    return round(float(match[1]) * _SIZE_UNITS[(match[2] or "").lower()])


def nano_cpus(text: str) -> int:
    """Return billionths of a core."""
    if not re.fullmatch(r"\d+(\.\d+)?", text):
        raise typer.BadParameter(f"{text!r} is not a number of cores; write 0.5 or 2")
    return round(float(text) * 1_000_000_000)


def pair(text: str) -> tuple[str, str]:
    """Return key and value of `KEY=VALUE`; the value may be empty, the key may not."""
    key, equals, value = text.partition("=")
    if not equals or not key.strip():
        raise typer.BadParameter(f"{text!r} is not KEY=VALUE")
    return key, value


def pairs(texts: list[str]) -> dict[str, str]:
    """Return a mapping of several `KEY=VALUE`; of equal keys the last counts."""
    return dict(pair(text) for text in texts)


def variables(texts: Sequence[str], files: Sequence[str] = ()) -> dict[str, str]:
    """Return the environment of several `KEY[=VALUE]`, on top of what files have.

    A key without a value has the one that it has here; where it has none, it is left out.
    """
    found: dict[str, str | None] = {}
    for path in files:
        found.update(read_raw(read_given(path).decode(errors="replace"), path))
    for text in texts:
        key, equals, value = text.partition("=")
        if not key.strip():
            raise typer.BadParameter(f"{text!r} is neither KEY=VALUE nor KEY")
        found[key] = value if equals else None
    known = {key: os.environ.get(key) if value is None else value for key, value in found.items()}
    return {key: value for key, value in known.items() if value is not None}


def words(text: str) -> list[str]:
    """Return a command line as a shell splits it."""
    try:
        return shlex.split(text)
    except ValueError as wrong:
        raise typer.BadParameter(f"{text!r}: {wrong}") from wrong


def long_form(text: str) -> Iterator[tuple[str, str]]:
    """Yield key and value of `KEY=VALUE,KEY=VALUE,KEY`, as Docker's long flags are written."""
    for part in text.split(","):
        key, _, value = part.partition("=")
        yield key.strip(), value


def counts(texts: list[str]) -> dict[str, int]:
    """Return a mapping of several `KIND=NUMBER`."""
    found = pairs(texts)
    for kind, number in found.items():
        if not re.fullmatch(r"\d{1,9}", number):
            raise typer.BadParameter(f"'{kind}={number}' is not KIND=NUMBER; write gpu=2")
    return {kind: int(number) for kind, number in found.items()}


def taint(text: str) -> Taint:
    """Return the taint of `KEY[=VALUE]:EFFECT`."""
    rest, colon, effect = text.rpartition(":")
    key, _, value = rest.partition("=")
    if not colon or not key or effect not in EFFECTS:
        raise typer.BadParameter(
            f"{text!r} is not a taint; write dedicated=db:no-schedule, with the effect "
            f"{', '.join(EFFECTS)}"
        )
    return Taint(key=key, value=value, effect=EFFECTS[effect])


def toleration(text: str) -> Toleration:
    """Return what tolerates taints of `KEY[=VALUE][:EFFECT]`; what is left out may be any."""
    rest, colon, effect = text.partition(":")
    key, equals, value = rest.partition("=")
    if not key or (colon and effect not in EFFECTS):
        raise typer.BadParameter(
            f"{text!r} names no taint; write dedicated=db:no-schedule, with the effect "
            f"{', '.join(EFFECTS)}, or none for any"
        )
    return Toleration(
        key=key,
        operator=TOLERATION_OPERATOR_EQUAL if equals else TOLERATION_OPERATOR_EXISTS,
        value=value,
        effect=EFFECTS[effect] if colon else TAINT_EFFECT_UNSPECIFIED,
    )


def dependency(text: str) -> Dependency:
    """Return what is waited for by `SERVICE[:CONDITION]`."""
    service, _, condition = text.partition(":")
    if not service or (condition or "started") not in CONDITIONS:
        raise typer.BadParameter(f"{text!r} is not SERVICE or SERVICE:{'|'.join(CONDITIONS)}")
    return Dependency(service=service, condition=CONDITIONS[condition or "started"])


def gpus(text: str) -> DeviceRequest:
    """Return a request for so many GPUs, or for all."""
    if text != "all" and not (text.isascii() and text.isdecimal() and 0 < int(text) <= 1000):
        raise typer.BadParameter(f"{text!r} is not all, nor a number such as 1")
    return DeviceRequest(count=-1 if text == "all" else int(text), capabilities=["gpu"])


def attachment(text: str) -> NetworkAttachment:
    """Return the network of `NAME[:ALIAS[,ALIAS...]]` or `name=...,alias=...`."""
    if "=" in text:
        return _long_attachment(text)
    name, _, aliases = text.partition(":")
    if not name:
        raise typer.BadParameter(f"{text!r} is not NAME or NAME:ALIAS")
    return NetworkAttachment(network=name, aliases=[alias for alias in aliases.split(",") if alias])


def _long_attachment(text: str) -> NetworkAttachment:
    result = NetworkAttachment()
    for key, value in long_form(text):
        match key:
            case "name":
                result.network = value
            case "alias":
                result.aliases.append(value)
            case "ip":
                result.address = value
            case _:
                raise typer.BadParameter(f"{text!r}: {key!r} is none of name, alias, ip")
    if not result.network:
        raise typer.BadParameter(f"{text!r} names no network; write name=back,alias=api")
    return result


def spread(text: str) -> str:
    """Return the label of `spread=LABEL`, the only kind of preference there is."""
    kind, _, label = text.partition("=")
    if kind != "spread" or not label:
        raise typer.BadParameter(f"{text!r} is not spread=LABEL; write spread=node.labels.zone")
    return label


def ulimit(text: str) -> Ulimit:
    """Return the limit of `NAME=SOFT[:HARD]`; -1 is without bound."""
    match = re.fullmatch(r"(\w+)=(-1|\d{1,18})(?::(-1|\d{1,18}))?", text)
    if match is None:
        raise typer.BadParameter(f"{text!r} is not a limit; write nofile=1024:4096")
    return Ulimit(name=match[1], soft=int(match[2]), hard=int(match[3] or match[2]))
