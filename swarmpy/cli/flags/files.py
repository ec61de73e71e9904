"""Flags for the content of configs and secrets, and parsers for references to them."""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Annotated

import typer

from swarmpy.cli.flags.parse import env_file, long_form, pairs, read_input_file
from swarmpy.cli.output.messages import warn
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import EnvironmentSource
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference

FILE_REFERENCE_SYNTAX = "NAME[:/PATH][,key=KEY][,version=N][,live][,uid=N][,gid=N][,mode=0440]"
ENV_FROM_SYNTAX = "config|secret:NAME[,key=KEY,variable=NAME][,prefix=TEXT][,optional]"

FileArgument = Annotated[
    str,
    typer.Argument(
        metavar="[FILE]",
        help="File to read, or - for stdin. Omit it when using the --from-* flags.",
    ),
]
FromFileOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="[KEY=]PATH",
        help="Add a key from a file, or one key for each file in a directory. Can be repeated.",
    ),
]
FromLiteralOption = Annotated[
    list[str] | None,
    typer.Option(metavar="KEY=VALUE", help="Add a key with a literal value. Can be repeated."),
]
FromEnvFileOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PATH", help="Add a key for each NAME=value line of a file. Can be repeated."
    ),
]
TemplateOption = Annotated[
    bool,
    typer.Option(
        "--template", help="Expand the content as a template for each task (e.g. {{.Task.Slot}})."
    ),
]
DriverOption = Annotated[
    str,
    typer.Option(
        "--template-driver",
        metavar="golang",
        help="Template driver; golang is equivalent to --template.",
    ),
]
DecryptOption = Annotated[
    bool | None,
    typer.Option(
        "--decrypt/--no-decrypt",
        show_default=False,
        help="Decrypt files that are encrypted with sops, or store them as they are. "
        "Default: a secret is decrypted, and a config is refused.",
    ),
]
LabelOption = Annotated[
    list[str] | None,
    typer.Option(
        "--label",
        "-l",
        metavar="KEY=VALUE",
        show_default=False,
        help="Set a label. Can be repeated.",
    ),
]


@dataclass(frozen=True, slots=True)
class Content:
    """The content of a config or secret: either `data` or `entries`."""

    data: bytes
    entries: dict[str, bytes]


def read_content(
    file: str,
    from_file: Sequence[str] | None,
    from_literal: Sequence[str] | None,
    from_env_file: Sequence[str] | None,
    *,
    decrypt: bool | None = False,
) -> Content:
    """Read the content from the FILE argument or the --from-* flags.

    `decrypt` says whether a file that sops encrypted is decrypted or kept. None refuses it.

    Raises:
        typer.BadParameter: neither or both were given.
        InvalidInput: a file cannot be read.
    """
    entries: dict[str, bytes] = {}
    for text in from_file or ():
        key, equals, path = text.rpartition("=")
        for entry in _files(Path(path)) if not equals else [Path(path)]:
            entries[key or entry.name] = _read(str(entry), decrypt=decrypt)
    for key, value in pairs(list(from_literal or [])).items():
        entries[key] = value.encode()
    for path in from_env_file or ():
        for key, given in env_file(path):
            if key in entries:
                warn(f"{path}: {key} replaces an earlier value")
            if given and given[0] in "'\"":
                warn(f"{path}: the quotes in the value of {key} are part of the value")
            entries[key] = os.fsencode(os.environ.get(key, "")) if given is None else given.encode()
    if bool(file) == bool(entries):
        raise typer.BadParameter(
            "specify either FILE or keys (--from-file, --from-literal, --from-env-file)"
        )
    return Content(_read(file, decrypt=decrypt) if file else b"", entries)


def _read(path: str, *, decrypt: bool | None) -> bytes:
    from swarmpy.manifest.sops import plaintext, reject_encrypted  # noqa: PLC0415  slow to import

    data = read_input_file(path)
    if decrypt is None:
        remedy = "pass --decrypt to store it decrypted, or --no-decrypt to store it as it is"
        reject_encrypted(data, path, remedy)
    return plaintext(data, path) if decrypt else data


def _files(path: Path) -> list[Path]:
    """Return the files in `path` if it is a directory, otherwise `path` itself."""
    if not path.is_dir():
        return [path]
    found = sorted(entry for entry in path.iterdir() if entry.is_file())
    if not found:
        raise InvalidInput(f"{path}: the directory contains no files")
    return found


def config_reference(text: str) -> FileReference:
    """Parse a config reference. The default target is in the container's root directory."""
    return file_reference(text, "")


def secret_reference(text: str) -> FileReference:
    """Parse a secret reference. The default target is in /run/secrets."""
    return file_reference(text, "/run/secrets")


def file_reference(text: str, directory: str) -> FileReference:
    """Parse `NAME[:/TARGET][,...]` or `source=NAME,target=TARGET,...`.

    A missing or relative target is resolved against `directory`.
    """
    first, *options = long_form(text)
    reference = FileReference()
    if "=" in text.partition(",")[0]:
        options.insert(0, first)
    else:
        reference.name, _, reference.target = first[0].partition(":")
    for key, value in options:
        match key:
            case "source" | "src":
                reference.name = value
            case "target":
                reference.target = value
            case "key":
                reference.key = value
            case "version" | "uid" | "gid" if value.isascii() and value.isdecimal():
                setattr(reference, key, min(int(value), 2**32 - 1))
            case "mode" if value and not set(value) - set("01234567") and len(value) <= 5:
                reference.mode = int(value, 8)
                reference.no_permissions = not reference.mode
            case "live" if not value:
                reference.on_change = FILE_CHANGE_LIVE
            case _:
                raise typer.BadParameter(
                    f"invalid option '{key}={value}' in {text!r}: expected {FILE_REFERENCE_SYNTAX}"
                )
    reference.target = str(PurePosixPath(directory or "/", reference.target or reference.name))
    if not reference.name:
        raise typer.BadParameter(f"invalid reference {text!r}: expected {FILE_REFERENCE_SYNTAX}")
    return reference


def environment_source(text: str) -> EnvironmentSource:
    """Parse `config:NAME,...` or `secret:NAME,...`."""
    head, *options = text.split(",")
    kind, _, name = head.partition(":")
    if kind not in {"config", "secret"} or not name:
        raise typer.BadParameter(f"invalid environment source {text!r}: expected {ENV_FROM_SYNTAX}")
    source = EnvironmentSource()
    reference = source.config if kind == "config" else source.secret
    reference.name = name
    for option in options:
        key, _, value = option.partition("=")
        match key:
            case "key":
                reference.key = value
            case "variable" | "prefix":
                setattr(source, key, value)
            case "optional" if not value:
                source.optional = True
            case _:
                raise typer.BadParameter(
                    f"invalid option {option!r} in {text!r}: expected {ENV_FROM_SYNTAX}"
                )
    if reference.key and not source.variable:
        source.variable = reference.key
    return source
