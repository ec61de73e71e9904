"""Refuses a manual deployment that would replace what a followed stack stores for its commits."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from posixpath import dirname, join, normpath

from swarmpy.errors import InvalidInput
from swarmpy.pb.git_pb2 import GitSource


def refuse_stored(
    sources: Iterable[GitSource], variables: Collection[str], paths: Collection[str]
) -> None:
    """Raise InvalidInput if a source stores one of the implicit inputs of a `LoadedStack`."""
    for source in sources:
        first = join("/", *source.spec.paths[:1])  # a Compose file or its directory
        bases = {dirname(first)} if first.endswith((".yaml", ".yml")) else {first, dirname(first)}
        used = tuple(join(normpath(join(base, path)), "") for base in bases for path in paths)
        names = [f"variable {name}" for name in source.stored_variables if name in variables]
        names += (f"file {x}" for x in source.stored_files if f"/{normpath(x)}/".startswith(used))
        if names:
            raise InvalidInput(
                f"{source.name} follows Git, and only its commits get the stored "
                + ", ".join(names),
                remedy="push a commit, or set each variable yourself, as with --env-file FILE; "
                "to use this project's own values and files, add --ignore-stored",
            )
