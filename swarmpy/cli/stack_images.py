"""Builds and pushes the images of a stack, for a deployment and for its plan.

Both call `prepare_images`. A plan differs only in that it predicts the result of each push.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from typing import TYPE_CHECKING

from swarmpy import Client, SyncClient
from swarmpy.cli.output.push_progress import push_with_progress
from swarmpy.core.container.images import (
    ImageBuild,
    has_registry,
    replace_image,
)
from swarmpy.core.container.pushed_images import validate_name
from swarmpy.core.stack.builds import (
    Builder,
    BuiltImages,
    plan_builds,
    platform_warnings,
    registry_platforms,
)
from swarmpy.errors import EngineUnavailable, NotFound, WrongState
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import Platform
from swarmpy.rpc.call_warnings import warn
from swarmpy.task_group import raising_first_error

if TYPE_CHECKING:
    from swarmpy.manifest.load import LoadedStack


def prepare_images(
    client: SyncClient,
    loaded: LoadedStack,
    *,
    builder: Future[Builder] | None,
    dry_run: bool,
) -> BuiltImages:
    """Build and push the stack's images, and make its spec refer to them.

    Without a `builder`, the images that the local engine already has are used. With `dry_run`,
    nothing is sent to the swarm or to a registry.
    """
    spec = loaded.spec
    nodes = client.visible_nodes() if loaded.builds else []
    tags, platforms = _build(loaded, nodes, builder.result()) if builder else ({}, {})
    built = _to_registries(loaded, tags, dry_run=dry_run)
    pushed: dict[str, PushedImage] = {}
    private: set[str] = set()
    for build, image in client.run(
        _all_to_swarm(client.client, loaded, tags, nodes, dry_run=dry_run)
    ):
        name = tags.get(build.image, build.image) if image is None else image.name
        replace_image(spec, build.image, name)
        if image is not None:
            pushed[name] = image
        if image is not None or build.image in tags:
            private.add(name)
    return BuiltImages(nodes, built, platforms, pushed, private)


def _build(
    loaded: LoadedStack, nodes: Sequence[Node], builder: Builder
) -> tuple[dict[str, str], dict[str, list[Platform]]]:
    """Build the manifest's images. Return their local tags and `registry_platforms`, by image."""
    from swarmpy.runtime.docker import build as docker  # noqa: PLC0415

    dockerfiles: dict[str, str | None] = {}
    pending = list(loaded.builds)
    for build in pending:
        if build.image not in dockerfiles:
            dockerfiles[build.image] = docker.read_dockerfile(build)
            pending += build.bases.values()
    for build in loaded.builds:
        if not has_registry(build.image):
            validate_name(loaded.spec.name, build.image)
    jobs = plan_builds(loaded.builds, loaded.spec, nodes, builder, dockerfiles)
    platforms = registry_platforms(jobs, builder)
    for warning in platform_warnings(platforms, loaded.spec, nodes):
        warn(warning)
    return docker.build_images(jobs, builder), platforms


def _to_registries(
    loaded: LoadedStack, tags: Mapping[str, str], *, dry_run: bool
) -> dict[str, str]:
    """Push the built images that name a registry, unless `dry_run`, and return their digests."""
    builds = [one for one in loaded.builds if one.image in tags and has_registry(one.image)]
    if not builds:
        return {}
    from swarmpy.runtime.docker.build import push_to_registry, registry_digest  # noqa: PLC0415

    for build in () if dry_run else builds:
        push_to_registry(build)
    return {build.image: registry_digest(build) for build in builds}


async def _all_to_swarm(
    client: Client,
    loaded: LoadedStack,
    tags: Mapping[str, str],
    nodes: Sequence[Node],
    *,
    dry_run: bool,
) -> list[tuple[ImageBuild, PushedImage | None]]:
    """Call `_to_swarm` concurrently for the images that name no registry."""
    namespace = loaded.spec.name
    builds = [one for one in loaded.builds if not has_registry(one.image)]
    async with raising_first_error() as group:
        pushes = [
            group.create_task(
                _to_swarm(client, namespace, one, tags.get(one.image, ""), nodes, dry_run=dry_run)
            )
            for one in builds
        ]
    return [(build, push.result()) for build, push in zip(builds, pushes, strict=True)]


async def _to_swarm(
    client: Client,
    namespace: str,
    build: ImageBuild,
    tag: str,
    nodes: Sequence[Node],
    *,
    dry_run: bool,
) -> PushedImage | None:
    """Push an image to the swarm, and return it unless that is not possible.

    `tag` is empty if the image was not built. It is then pushed if the local engine has it.
    """
    if not (tag or shutil.which("docker")):
        return None
    name, repository = tag or build.image, build.image if tag and not build.is_named else ""
    try:
        if dry_run:
            return await client.preview_push(
                name, namespace=namespace, repository=repository, nodes=nodes
            )
        return await push_with_progress(
            client, name, namespace, built=True, repository=repository, nodes=nodes
        )
    except WrongState as error:
        warn(f"{build.image} exists only on this host's engine: {error.message}")
    except (NotFound, EngineUnavailable):
        if tag:
            raise
    return None
