"""Builds the images of a stack, and pushes those that name no registry to the swarm."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from typing import TYPE_CHECKING

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.output.push_progress import push_with_progress
from swarmpy.core.container.images import has_registry, replace_image
from swarmpy.errors import EngineUnavailable, NotFound, WrongState

if TYPE_CHECKING:
    from swarmpy.manifest.load import LoadedStack


def build_images(loaded: LoadedStack) -> dict[str, str]:
    """Build the manifest's images. Return image in the manifest -> its tag on the local engine."""
    if not loaded.builds:
        return {}
    from swarmpy.runtime.docker.build import build_image  # noqa: PLC0415

    return {build.image: build_image(build) for build in loaded.builds}


def push_images(client: SyncClient, loaded: LoadedStack, tags: Mapping[str, str]) -> dict[str, str]:
    """Push the images of `build:` sections, and update the stack's containers to use them.

    `tags` is the result of `build_images`. An image that was not built is pushed if the local
    engine has it. Returns the content id of each pushed image, by its name in the stack.
    """
    digests = {}
    for build in loaded.builds:
        name, is_built = tags.get(build.image, build.image), build.image in tags
        if has_registry(build.image) or not (is_built or shutil.which("docker")):
            continue
        repository = build.image if is_built and not build.is_named else ""
        try:
            pushed = push_with_progress(
                client, name, loaded.spec.name, built=True, repository=repository
            )
        except WrongState as error:
            render.warn(f"{build.image} exists only on this host's engine: {error.message}")
        except (NotFound, EngineUnavailable):
            if is_built:
                raise
        else:
            name, digests[pushed.name] = pushed.name, pushed.content_id
        replace_image(loaded.spec, build.image, name)
    return digests
