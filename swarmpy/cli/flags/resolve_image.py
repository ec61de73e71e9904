"""The `--resolve-image` option, and the registry lookups of the commands that deploy."""

from typing import Annotated

import typer

from swarmpy.cli.flags.base import parse_choice
from swarmpy.cli.output import render
from swarmpy.core.findings.catalogue.client import TAG_NOT_RESOLVED
from swarmpy.pb.control_pb2 import ResolveImagesResponse

ResolveImageOption = Annotated[
    str | None,
    typer.Option(
        metavar="always|changed|never",
        help="Query the registry to resolve image digests: for every tag, only for tags "
        "that are new to the stack, or never. With never, each node resolves the "
        "tag itself. Default: x-swarmpy.resolve_image, or else always.",
    ),
]


def check_mode(mode: str | None) -> None:
    """Raise typer.BadParameter unless `mode` is a value of --resolve-image."""
    if mode is not None:
        parse_choice(dict.fromkeys(("always", "changed", "never"), True), mode, "--resolve-image")


def digests_of(response: ResolveImagesResponse) -> dict[str, str]:
    """Return the digests that were found, and warn of failed lookups."""
    for image, error in sorted(response.errors.items()):
        render.warn(TAG_NOT_RESOLVED(image, detail=error).message)
    return dict(response.digests)
