"""Parsers for flag values: durations, sizes, labels, limits and others.

An invalid value raises typer.BadParameter, which the CLI reports as a usage error.
"""

import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import typer

from swarmpy.cli.output.messages import warn
from swarmpy.core.model import durations
from swarmpy.core.scheduler.taint import EFFECTS
from swarmpy.errors import InvalidInput
from swarmpy.manifest import units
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
lazy from swarmpy.manifest.dotenv import normalized
lazy from swarmpy.manifest.sops import plaintext
lazy from swarmpy.manifest.text_file import decode_text, require_unicode

MAX_CONTENT_BYTES = 1 << 20
"""Size limit of a config or secret, which is replicated to every manager."""


def read_input_file(file: str) -> bytes:
    """Read a file, or stdin for `-`. Raises InvalidInput if it is unreadable or too large."""
    try:
        if file == "-":
            data = sys.stdin.buffer.read(MAX_CONTENT_BYTES + 1)
        else:
            with Path(file).open("rb") as opened:
                data = opened.read(MAX_CONTENT_BYTES + 1)
    except OSError as error:
        raise InvalidInput(f"{file}: {error.strerror}") from error
    if len(data) > MAX_CONTENT_BYTES:
        raise InvalidInput(
            f"{file} is larger than {MAX_CONTENT_BYTES} bytes", remedy="put large files in a volume"
        )
    return data


def read_input_text(file: str) -> str:
    """Read a text file, or stdin for `-`. Raises InvalidInput."""
    return decode_text(read_input_file(file), "stdin" if file == "-" else file)


def read_env_file_text(file: str) -> str:
    """Read an env file, decrypted if needed. Invalid bytes are left to `require_unicode`."""
    return decode_text(plaintext(read_input_file(file), file, as_env_file=True), file, strict=False)


def read_secret_text(file: str, flag: str, *, strict: bool = True) -> str:
    """As `read_input_text`, but an error omits `file`, which may be the secret itself."""
    try:
        content = read_input_file(file)
    except InvalidInput:
        raise InvalidInput(
            f"{flag}: cannot read the file",
            remedy="give the path of a file that contains the key, or - for stdin",
        ) from None
    return decode_text(content, flag, strict=strict)


CONDITIONS = {
    "started": DEPENDENCY_CONDITION_STARTED,
    "healthy": DEPENDENCY_CONDITION_HEALTHY,
    "completed": DEPENDENCY_CONDITION_COMPLETED,
}

_SIZE = re.compile(r"(\d+(?:\.\d+)?)\s*(?:([kmgt])(?:i?b)?|b)?", re.IGNORECASE)
_SIZE_UNITS = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}


def duration_s(text: str) -> float:
    """Parse a duration into seconds. A bare number means seconds."""
    if re.fullmatch(r"\d+(\.\d+)?", text):
        return float(text)
    seconds = durations.duration_s(text)
    if seconds is None:
        raise typer.BadParameter(
            f"invalid duration {text!r}: expected a value such as 90s, 1h30m or 500ms"
        )
    return seconds


def budget(text: str) -> Budget:
    """Parse a task count or percentage: "3" or "25%"."""
    found = units.budget(text)
    if found is None:
        raise typer.BadParameter(f"invalid task count {text!r}: expected a value such as 3 or 25%")
    return found


def ratio(text: str) -> float:
    """Parse "70%" or "0.7" into 0.7."""
    found = units.ratio(text)
    if found is None:
        raise typer.BadParameter(
            f"invalid percentage {text!r}: expected a value such as 70% or 0.7"
        )
    return found


def size_bytes(text: str) -> int:
    """Parse a size into bytes; k, m, g and t are powers of 1024."""
    match = _SIZE.fullmatch(text.strip())
    if match is None:
        raise typer.BadParameter(f"invalid size {text!r}: expected a value such as 512m or 1.5g")
    return round(float(match[1]) * _SIZE_UNITS[(match[2] or "").lower()])


def nano_cpus(text: str) -> int:
    """Parse a number of cores into billionths of a core."""
    if not re.fullmatch(r"\d+\.?\d*|\.\d+", text):
        raise typer.BadParameter(f"invalid CPU count {text!r}: expected a value such as 0.5 or 2")
    return round(float(text) * 1_000_000_000)


def pair(text: str) -> tuple[str, str]:
    """Parse `KEY=VALUE`. The value may be empty, but not the key."""
    key, equals, value = text.partition("=")
    if not equals or not key.strip():
        raise typer.BadParameter(f"invalid argument {text!r}: expected KEY=VALUE")
    return key, value


def pairs(texts: list[str]) -> dict[str, str]:
    """Parse `KEY=VALUE` arguments into a dict. The last value of a key wins."""
    return dict(pair(text) for text in texts)


def labels(texts: Sequence[str]) -> dict[str, str]:
    """Parse `KEY[=VALUE]` arguments into a dict. A key alone has an empty value."""
    return pairs([text if "=" in text else f"{text}=" for text in texts])


def env_file(path: str) -> Iterator[tuple[str, str | None]]:
    """Yield the names and values of an env file; None for a name without a value.

    As in the docker CLI and kubectl, and unlike in Compose, a value is the rest of its line,
    including quotes, `$` and `#`. Errors do not quote the line, which may hold a secret. A file
    that is encrypted with sops is decrypted.

    Raises:
        InvalidInput: the file cannot be read, or a line is invalid.
    """
    for number, written in enumerate(normalized(read_env_file_text(path)).split("\n"), 1):
        line = written.removesuffix("\r").lstrip()
        if not line or line.startswith("#"):
            continue
        require_unicode(line, f"{path}:{number}")
        if line.startswith("export "):  # Docker rejects it, but the first release accepted it
            warn(f"{path}:{number}: 'export' is ignored")
            line = line.removeprefix("export ").lstrip()
        name, equals, value = line.partition("=")
        if len(name.split()) != 1:
            raise InvalidInput(
                f"{path}:{number}: the variable name is empty or contains whitespace",
                remedy="write one NAME=value per line",
            )
        if name != name.rstrip():
            warn(f"{path}:{number}: the whitespace after the variable name is ignored")
        yield name.rstrip(), value if equals else None


def variables(texts: Sequence[str], files: Sequence[str] = ()) -> dict[str, str]:
    """Return the environment variables from `files`, overridden by `KEY[=VALUE]` arguments.

    A key without a value takes it from this process's environment, or is omitted if unset there.
    """
    found: dict[str, str | None] = {}
    for path in files:
        for name, given in env_file(path):
            found[name] = os.environ.get(name, found.get(name)) if given is None else given
    for text in texts:
        key, equals, value = text.partition("=")
        if not key.strip():
            raise typer.BadParameter(
                f"invalid environment variable {text!r}: expected KEY=VALUE or KEY"
            )
        found[key] = value if equals else os.environ.get(key)
        try:
            f"{key}{found[key]}".encode()
        except UnicodeEncodeError:
            raise typer.BadParameter(f"environment variable {key!r} is not valid UTF-8") from None
    return {key: value for key, value in found.items() if value is not None}


def split_command(text: str) -> list[str]:
    """Split a command line as a shell does."""
    try:
        return shlex.split(text)
    except ValueError as error:
        raise typer.BadParameter(f"{text!r}: {error}") from error


def long_form(text: str) -> Iterator[tuple[str, str]]:
    """Yield the keys and values of Docker's long syntax: `KEY=VALUE,KEY=VALUE,KEY`."""
    for part in text.split(","):
        key, _, value = part.partition("=")
        yield key.strip(), value


def counts(texts: list[str]) -> dict[str, int]:
    """Parse `KIND=NUMBER` arguments into a dict."""
    found = pairs(texts)
    for kind, number in found.items():
        if not re.fullmatch(r"\d{1,9}", number):
            raise typer.BadParameter(
                f"invalid resource '{kind}={number}': expected KIND=NUMBER, such as gpu=2"
            )
    return {kind: int(number) for kind, number in found.items()}


def taint(text: str) -> Taint:
    """Parse `KEY[=VALUE]:EFFECT`."""
    rest, colon, effect = text.rpartition(":")
    key, _, value = rest.partition("=")
    if not colon or not key or effect not in EFFECTS:
        raise typer.BadParameter(
            f"invalid taint {text!r}: expected a value such as "
            f"dedicated=db:no-schedule; the effects are {', '.join(EFFECTS)}"
        )
    return Taint(key=key, value=value, effect=EFFECTS[effect])


def toleration(text: str) -> Toleration:
    """Parse `KEY[=VALUE][:EFFECT]`. An omitted value or effect matches any."""
    rest, colon, effect = text.partition(":")
    key, equals, value = rest.partition("=")
    if not key or (colon and effect not in EFFECTS):
        raise typer.BadParameter(
            f"invalid toleration {text!r}: expected a value such as "
            "dedicated=db:no-schedule; the effect is optional and one of "
            f"{', '.join(EFFECTS)}"
        )
    return Toleration(
        key=key,
        operator=TOLERATION_OPERATOR_EQUAL if equals else TOLERATION_OPERATOR_EXISTS,
        value=value,
        effect=EFFECTS[effect] if colon else TAINT_EFFECT_UNSPECIFIED,
    )


def dependency(text: str) -> Dependency:
    """Parse `SERVICE[:CONDITION]`."""
    service, _, condition = text.partition(":")
    if not service or (condition or "started") not in CONDITIONS:
        raise typer.BadParameter(
            f"invalid dependency {text!r}: expected SERVICE or SERVICE:{'|'.join(CONDITIONS)}"
        )
    return Dependency(service=service, condition=CONDITIONS[condition or "started"])


def gpus(text: str) -> DeviceRequest:
    """Parse a number of GPUs, or "all"."""
    if text != "all" and not (text.isascii() and text.isdecimal() and 0 < int(text) <= 1000):
        raise typer.BadParameter(
            f"invalid GPU count {text!r}: expected 'all' or a number from 1 to 1000"
        )
    return DeviceRequest(count=-1 if text == "all" else int(text), capabilities=["gpu"])


def attachment(text: str) -> NetworkAttachment:
    """Parse `NAME[:ALIAS[,ALIAS...]]` or `name=...,alias=...`."""
    if "=" in text:
        return _long_attachment(text)
    name, _, aliases = text.partition(":")
    if not name:
        raise typer.BadParameter(f"invalid network {text!r}: expected NAME or NAME:ALIAS")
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
                raise typer.BadParameter(
                    f"unknown option {key!r} in {text!r}: expected name, alias or ip"
                )
    if not result.network:
        raise typer.BadParameter(
            f"missing network name in {text!r}: expected a value such as name=back,alias=api"
        )
    return result


def spread(text: str) -> str:
    """Return the label of `spread=LABEL`, the only supported placement preference."""
    kind, _, label = text.partition("=")
    if kind != "spread" or not label:
        raise typer.BadParameter(
            f"invalid placement preference {text!r}: expected a value such as "
            "spread=node.labels.zone"
        )
    return label


def ulimit(text: str) -> Ulimit:
    """Parse `NAME=SOFT[:HARD]`; -1 means unlimited."""
    match = re.fullmatch(r"(\w+)=(-1|\d{1,18})(?::(-1|\d{1,18}))?", text)
    if match is None:
        raise typer.BadParameter(
            f"invalid ulimit {text!r}: expected a value such as nofile=1024:4096"
        )
    return Ulimit(name=match[1], soft=int(match[2]), hard=int(match[3] or match[2]))
