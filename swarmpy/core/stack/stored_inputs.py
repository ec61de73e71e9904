"""Validates a stack's stored variables, and refuses a deployment that would lack a stored value."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from posixpath import dirname, join, normpath
from typing import Final

from swarmpy.errors import InvalidInput
from swarmpy.pb.git_pb2 import GitSource

VARIABLES_FORMAT: Final = 1
VARIABLES_MAX_BYTES: Final = 512 << 10
_NAME = re.compile(r"[\w.\[\]-]{1,255}")
"""The names that an env file can have."""
_NOT_TEXT = re.compile("[\0\ud800-\udfff]")


def validate_variables(values: Mapping[str, str]) -> None:
    """Raise InvalidInput for the first invalid variable. No message quotes a value."""
    for name, value in sorted(values.items()):
        validate_variable_name(name)
        if _NOT_TEXT.search(value):
            raise InvalidInput(
                f"the value of {name} is not UTF-8 text, or contains a NUL character",
                remedy="encode it, for example with base64",
            )
    size_bytes = sum(len(name.encode()) + len(value.encode()) for name, value in values.items())
    if size_bytes > VARIABLES_MAX_BYTES:
        raise InvalidInput(
            f"the variables together are larger than {VARIABLES_MAX_BYTES >> 10} KiB",
            remedy="create large values with swarmpy secret create, and declare them as external",
        )


def validate_variable_name(name: str) -> None:
    if not _NAME.fullmatch(name):
        raise InvalidInput(
            f"invalid variable name {name[:40]!r}",
            remedy="use 1 to 255 letters, digits, underscores, dots and hyphens",
        )


def used_stored_files(source: GitSource, paths: Collection[str]) -> Iterator[str]:
    """Yield the source's stored files that are at or below these paths of the project."""
    first = join("/", *source.spec.paths[:1])  # a Compose file or its directory
    bases = {dirname(first)} if first.endswith((".yaml", ".yml")) else {first, dirname(first)}
    used = tuple(join(normpath(join(base, path)), "") for base in bases for path in paths)
    return (file for file in source.stored_files if f"/{normpath(file)}/".startswith(used))


def refuse_stored(stack: str, variables: Iterable[str], files: Iterable[str]) -> None:
    """Raise InvalidInput if there are stored variables or files that a project uses and lacks."""
    names = [f"variable {name}" for name in sorted(variables)]
    names += (f"file {name}" for name in files)
    if names:
        raise InvalidInput(
            f"this deployment of {stack} does not get the stored {', '.join(names)}",
            remedy="only commits get what stack follow has stored; store a variable again with "
            "stack env set, or set it yourself, as with --env-file FILE; to use this project's own "
            "values and files, add --ignore-stored",
        )
