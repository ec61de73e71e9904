"""Builds and pushes the images of a stack, for a deployment and for its plan.

Both call `prepare_images`. A plan differs only in that it predicts the result of each push.

A build without `image:` leaves the tag STACK-SERVICE:ID on the engine. The client records the tags
that it has pushed, and `remove_old_tags` removes no others. The engine cannot tell which those are,
and the swarm forgets an image when no revision refers to it.
"""

import asyncio
import json
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from swarmpy.client.deploy.loaded_stacks import LoadedStackCalls
from swarmpy.client.push.disk_cache import DiskCache
from swarmpy.client.push.images import ImageCalls
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.container.images import (
    ImageBuild,
    has_registry,
    images_of,
    replace_image,
    stack_tasks,
    used_builds,
)
from swarmpy.core.container.pushed_images import KEPT_TAGS, removable_tags, validate_name
from swarmpy.core.stack.builds import (
    Builder,
    BuiltImages,
    plan_builds,
    platform_warnings,
    registry_platforms,
)
from swarmpy.core.stack.selection import selected
from swarmpy.errors import EngineUnavailable, NotFound, SwarmPyError, WrongState
from swarmpy.manifest.load import LoadedStack
from swarmpy.pb.images_pb2 import PushedImage, PushImageResult
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import Platform
from swarmpy.rpc.call_warnings import warn

if TYPE_CHECKING:
    from swarmpy.runtime.docker.build import BuildOutput

Push = Callable[..., Awaitable[PushImageResult]]
"""`push_image`, or a wrapper that shows its progress."""
PUSHED_TAGS: Final = DiskCache("swarmpy/pushed-tags-v1", 1024)
"""By stack and service: the content id of each tag that was pushed, in the order of the pushes."""
RECORDED_TAGS_MAX: Final = 100
"""A removed tag stays in the record, because another engine of this client may have it."""


def with_builds_of(loaded: LoadedStack, services: Sequence[str]) -> LoadedStack:
    """Keep only the builds that the named services need, or all if none is named."""
    if not services:
        return loaded
    return replace(loaded, builds=used_builds(loaded.builds, selected(loaded.spec, services)))


async def prepare_images(
    client: ImageCalls,
    loaded: LoadedStack,
    *,
    builder: Future[Builder] | None,
    dry_run: bool,
    push: Push | None = None,
    output: BuildOutput | None = None,
) -> BuiltImages:
    """Build and push the stack's images, and make its spec refer to them.

    Without a `builder`, the images that the local engine already has are used. With `dry_run`,
    nothing is sent to the swarm or to a registry.
    """
    spec = loaded.spec
    nodes = await client.visible_nodes() if loaded.builds else []
    tags, platforms = await _build(loaded, nodes, builder, output) if builder else ({}, {})
    to_registries = partial(_to_registries, loaded, tags, output, dry_run=dry_run)
    built = await asyncio.to_thread(to_registries) if tags else {}
    spec.built_images[:] = sorted(one.image for one in loaded.builds if has_registry(one.image))

    builds = [one for one in loaded.builds if not has_registry(one.image)]
    send = partial(_to_swarm, client, None if dry_run else push or client.push_image, spec, nodes)
    async with raising_first_error() as group:
        pushes = [group.create_task(send(one, tags.get(one.image))) for one in builds]
    pushed: dict[str, PushedImage] = {}
    private: set[str] = set()
    for build, image in zip(builds, (one.result() for one in pushes), strict=True):
        unbuilt = build.shared_image or build.image
        name = tags.get(build.image, unbuilt) if image is None else image.name
        replace_image(spec, build.image, name)
        if image is not None:
            pushed[name] = image
        if image is not None or build.image in tags:
            private.add(name)
        if image is not None and build.image in tags and not (dry_run or build.is_named):
            await asyncio.to_thread(_record_push, spec, build, tags[build.image], image)
    return BuiltImages(nodes, built, platforms, pushed, private)


async def remove_old_tags(client: LoadedStackCalls, loaded: LoadedStack) -> None:
    """Remove the `removable_tags` of the stack's builds from the local engine. Never raises."""
    records = [await asyncio.to_thread(_pushed_tags, loaded.spec, one) for one in loaded.builds]
    records = [record for record in records if len(record) > KEPT_TAGS]
    if not records:
        return
    from swarmpy.runtime.docker.build import content_tags, docker_output  # noqa: PLC0415

    present = await asyncio.to_thread(content_tags, [one.image for one in loaded.builds])
    with suppress(SwarmPyError):
        stored = (await client.pushed_images(loaded.spec.name)).images
        nodes = await client.visible_nodes()
        needed = await _needed_names(client, loaded.spec.name, stored)
        old: list[str] = []
        for record in records:
            on_engine = {tag: content_id for tag, content_id in record.items() if tag in present}
            old += removable_tags(on_engine, stored, nodes, needed)
        if old:  # without --force, the engine keeps the last tag of an image that a container uses
            await asyncio.to_thread(docker_output, "rmi", *old)


async def _needed_names(
    client: LoadedStackCalls, stack: str, stored: Sequence[PushedImage]
) -> set[str]:
    """Return the image names that a node may look up on its engine, now or after a rollback."""
    tasks = [row.spec.task for row in (await client.services()).services]
    tasks += [row.cron_job.spec.job.task for row in await client.cron_jobs()]
    current = {name for task in tasks for name in images_of(task)}
    revisions = await client.stack_revisions(stack, with_records=True)
    earlier_tasks = [task for revision in revisions for task in stack_tasks(revision.spec)]
    earlier = {name for task in earlier_tasks for name in images_of(task)}
    return current | (earlier - {image.name for image in stored})


def _pushed_tags(spec: StackSpec, build: ImageBuild) -> dict[str, str]:
    return dict(json.loads(PUSHED_TAGS.read(f"{spec.name}/{build.service}") or b"[]"))


def _record_push(spec: StackSpec, build: ImageBuild, tag: str, image: PushedImage) -> None:
    earlier = [item for item in _pushed_tags(spec, build).items() if item[0] != tag]
    record = [*earlier, (tag, image.content_id)][-RECORDED_TAGS_MAX:]
    PUSHED_TAGS.write(f"{spec.name}/{build.service}", json.dumps(record).encode())


async def _build(
    loaded: LoadedStack,
    nodes: Sequence[Node],
    inspection: Future[Builder],
    output: BuildOutput | None,
) -> tuple[dict[str, str], dict[str, list[Platform]]]:
    """Build the manifest's images. Return their local tags and `registry_platforms`, by image."""
    from swarmpy.runtime.docker import build as docker  # noqa: PLC0415

    builder, ended = await asyncio.wrap_future(inspection), Future[None]()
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
    try:
        return await asyncio.to_thread(docker.build_images, jobs, builder, ended, output), platforms
    finally:
        ended.cancel()


def _to_registries(
    loaded: LoadedStack, tags: Mapping[str, str], output: BuildOutput | None, *, dry_run: bool
) -> dict[str, str]:
    """Push the built images that name a registry, unless `dry_run`, and return their digests."""
    builds = [one for one in loaded.builds if one.image in tags and has_registry(one.image)]
    if not builds:
        return {}
    from swarmpy.runtime.docker.build import push_to_registry, registry_digest  # noqa: PLC0415

    for build in () if dry_run else builds:
        push_to_registry(build, output)
    return {build.image: registry_digest(build) for build in builds}


async def _to_swarm(
    client: ImageCalls,
    push: Push | None,
    spec: StackSpec,
    nodes: Sequence[Node],
    build: ImageBuild,
    tag: str | None,
) -> PushedImage | None:
    """Push an image if possible, or without `push` predict that. Only a built one has a `tag`."""
    if not (tag or shutil.which("docker")):
        return None
    name, repository = tag or build.image, build.image if tag and not build.is_named else ""
    target: dict[str, Any] = {"namespace": spec.name, "repository": repository, "nodes": nodes}
    try:
        if push is None:
            return await client.preview_push(name, **target)
        result = await push(name, built=True, **target)
    except WrongState as error:
        warn(f"{build.image} exists only on this host's engine: {error.message}")
    except NotFound, EngineUnavailable:
        if tag:
            raise
    else:
        for warning in result.warnings:
            warn(warning)
        return result.image
    return None
