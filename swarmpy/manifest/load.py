"""From files to a stack: YAML -> one tree -> variables -> StackSpec, all faults at once."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.container.images import ImageBuild, wanted
from swarmpy.errors import InvalidInput
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.file import check_spec, read_stack
from swarmpy.manifest.compose.project import read_project
from swarmpy.manifest.compose.sources import Scope, Sources, own_variables
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.traefik.routers import Elsewhere
from swarmpy.manifest.tree import Fields, Scalar, Value
from swarmpy.pb.specs_pb2 import StackSpec

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_-]{0,62}")
NAME_VARIABLE = "COMPOSE_PROJECT_NAME"
PROFILES_VARIABLE = "COMPOSE_PROFILES"


@dataclass(frozen=True, slots=True)
class LoadedStack:
    spec: StackSpec
    warnings: list[str]
    """`file:line:col path: message`, for people; none of them stops a deployment."""
    builds: list[ImageBuild]
    """Images that its containers run, and that are to be made first."""


def load_stack(
    paths: Sequence[Path],
    *,
    name: str | None,
    environment: Mapping[str, str],
    profiles: Collection[str] = (),
    elsewhere: Elsewhere = tuple,
) -> LoadedStack:
    """Return the stack that one or more Compose files describe.

    Later files are laid over earlier ones. Variables come from `environment`, then from `.env`
    beside the first file. `name` wins over the file's own. Services with profiles are left out
    but for those of `profiles`, or of the variable COMPOSE_PROFILES. `elsewhere` gives the labels
    of services that run already: a file may name middlewares of Traefik that they define.

    Raises:
        InvalidManifest: every fault with its place.
        InvalidInput: no file, or no name.
    """
    if not paths:
        raise InvalidInput("no manifest was given", remedy="-c FILE")
    directory = paths[0].absolute().parent
    variables = {**own_variables(directory), **environment}
    name = name or variables.get(NAME_VARIABLE)
    if name:
        variables[NAME_VARIABLE] = name
    problems = Problems()
    sources = Sources(problems)
    tree = read_project(paths, Scope(directory, variables), sources)
    stack = name or _own_name(tree)
    if not _NAME.fullmatch(stack):
        raise InvalidInput(
            f"stack name {stack!r}: expected 1 to 63 letters, digits, - and _",
            remedy="give one: swarmpy stack deploy -c FILE NAME",
        )
    asked = frozenset(profiles or filter(None, variables.get(PROFILES_VARIABLE, "").split(",")))
    context = Context(stack, sources.directories, variables, asked, problems, elsewhere)
    file = Reader(tree, "", problems)
    spec = read_stack(file, context)
    if problems.is_clean:
        check_spec(spec, file, context)
    problems.raise_if_any()
    if not context.written_secrets:  # whoever may read a stack may read its source
        spec.source = "\n---\n".join(sources.texts.values())
    return LoadedStack(spec, problems.warnings, wanted(context.builds, spec))


def _own_name(tree: Value) -> str:
    entry = tree.entries.get("name") if isinstance(tree, Fields) else None
    return entry.value.text if entry and isinstance(entry.value, Scalar) else ""
