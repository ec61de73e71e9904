"""What commands about stacks take: a name, and the files of a manifest."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.errors import SwarmPyError
from swarmpy.manifest.load import LoadedStack, load_stack

USUAL_FILES = ("compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml")

StackArgument = Annotated[str, typer.Argument(metavar="STACK")]
NameArgument = Annotated[
    str | None, typer.Argument(metavar="[NAME]", help="Default: the manifest's own.")
]
FilesOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--compose-file",
        "-c",
        metavar="FILE",
        help="Later ones override; - is stdin. Default: ./compose.yaml.",
    ),
]
ProfilesOption = Annotated[
    list[str] | None,
    typer.Option("--profile", metavar="NAME", help="Its services, too; '*' is all of them."),
]
ReasonOption = Annotated[
    str, typer.Option(help="Remembered in the history of the stack and of what changes.")
]


def _labels_of_services() -> list[dict[str, str]]:
    """Return the labels of each service of the swarm, and of its containers; none without one."""
    try:
        with SyncClient.connect() as client:
            services = client.services().services
    except SwarmPyError:
        return []
    return [
        {**dict(container.labels), **dict(row.spec.labels)}
        for row in services
        for container in row.spec.task.containers
    ]


def load(files: list[Path] | None, name: str | None, profiles: list[str] | None) -> LoadedStack:
    """Return what a manifest asks for; print what it warns of."""
    paths = files or [path for path in map(Path, USUAL_FILES) if path.is_file()][:1]
    loaded = load_stack(
        paths,
        name=name,
        environment=os.environ,
        profiles=profiles or [],
        elsewhere=_labels_of_services,
    )
    for warning in loaded.warnings:
        render.warn(warning)
    return loaded
