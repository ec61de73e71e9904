"""Looks up the image tags of a loaded Compose file, and adds the digests to its deployment.

`resolve_image` is the mode that the caller has given, or None to use the file's.
"""

from collections.abc import Collection, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from swarmpy.client.deploy.deployment import Deployment
from swarmpy.client.push.images import ImageCalls
from swarmpy.core.container.images import (
    RESOLVE_MODES,
    canonical_repository,
    images_of,
    stack_tasks,
)
from swarmpy.core.findings.catalogue import client as codes
from swarmpy.core.stack.builds import BuiltImages, apply_lookups, disable_pinning
from swarmpy.core.stack.image_choice import (
    followed_images,
    keepable_images,
    settle_moved_tags,
    with_digests,
)
from swarmpy.core.stack.selection import merged, selected
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    ResolveImagesResponse,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import reported_to, warn

if TYPE_CHECKING:
    from swarmpy.manifest.load import LoadedStack


@dataclass(frozen=True, slots=True)
class EarlyLookups:
    """The tags that were looked up early, and the warnings that are still to be reported."""

    images: Collection[str] = ()
    found: ResolveImagesResponse = field(default_factory=ResolveImagesResponse)
    warnings: Sequence[Finding] = ()


async def look_up_unbuilt(
    client: ImageCalls, loaded: LoadedStack, request: DeployStackRequest, resolve_image: str | None
) -> EarlyLookups:
    """Look up the tags that no build can move. It may run during the builds."""
    spec = _selected_spec(loaded, request, resolve_image)
    built = {canonical_repository(one.image) for one in loaded.builds}
    images = {image for image in _images(spec) if canonical_repository(image) not in built}
    warnings: list[Finding] = []
    with reported_to(warnings.append):
        found = await _look_up(client, loaded, spec, images, resolve_image)
    return EarlyLookups(images, found, warnings)


async def add_images(
    client: ImageCalls,
    deployment: Deployment,
    loaded: LoadedStack,
    *,
    built: BuiltImages | None,
    resolve_image: str | None,
    early: EarlyLookups | None = None,
) -> None:
    """Add the built images and the digests of the other tags to the deployment's request."""
    request, early = deployment.request, early or EarlyLookups()
    spec = _selected_spec(loaded, request, resolve_image)
    if loaded.builds and built is None:
        deployment.report([codes.IMAGES_NOT_BUILT()])
    built = built or BuiltImages()
    remaining = _images(spec).difference(built.private, early.images)
    found = await _look_up(client, loaded, spec, remaining, resolve_image)
    found.MergeFrom(early.found)
    for warning in early.warnings:
        warn(warning)

    mode = _mode(loaded, resolve_image)
    followed = followed_images(spec, (one.image for one in loaded.builds))
    applied_mode = "always" if _follows_some_tags(loaded, resolve_image) else mode or "always"
    apply_lookups(spec, found, built, mode=applied_mode, dry_run=request.dry_run)
    deployment.report(
        codes.TAG_NOT_RESOLVED(x, detail=found.errors[x]) for x in sorted(found.errors)
    )
    request.spec.CopyFrom(merged(loaded.spec, spec) if request.services else spec)
    request.image_digests.update(found.digests)
    if mode != "always":
        request.keepable_images[:] = keepable_images(found, followed)
        await _settle_for_old_leader(client, deployment)


async def _settle_for_old_leader(client: ImageCalls, deployment: Deployment) -> None:
    """A leader of 0.7 gives data the new image of any tag that has moved."""
    request = deployment.request
    if not request.keepable_images or await client.connection.leader_refuses_risks():
        return
    try:
        asked = GetStackRequest(stack=request.spec.name)
        deployed = await client.connection.read(lambda c: c.GetStack, asked)
    except NotFound, PermissionDenied:
        return
    kept, findings = settle_moved_tags(request, deployed.services, deployed.tasks)
    digests = with_digests(request.image_digests, kept)
    request.image_digests.clear()
    request.image_digests.update(digests)
    deployment.report(findings)


def add_digests(response: DeployStackResponse, request: DeployStackRequest) -> None:
    """Add the digests to a response, so that a caller can deploy exactly what a plan showed."""
    response.image_digests.update(with_digests(request.image_digests, response.node_digests))


async def _look_up(
    client: ImageCalls,
    loaded: LoadedStack,
    spec: StackSpec,
    images: set[str],
    resolve_image: str | None,
) -> ResolveImagesResponse:
    """Look up some of the images of `spec`."""
    if not images:
        return ResolveImagesResponse()
    skip = _images(spec) - images
    if _follows_some_tags(loaded, resolve_image):
        followed = followed_images(spec, (one.image for one in loaded.builds))
        found = await _resolve_followed(client, spec, followed, skip)
    else:
        only_changed = _mode(loaded, resolve_image) == "changed"
        found = await client.resolve_stack_images(spec, only_changed=only_changed, skip=skip)
    for image in skip:  # it has the running digest, which must not replace another result
        found.digests.pop(image, None)
        found.pushed.pop(image, None)
    return found


async def _resolve_followed(
    client: ImageCalls, spec: StackSpec, followed: set[str], skip: Collection[str]
) -> ResolveImagesResponse:
    """Keep the running digests, except those of `followed` and of pushed images."""
    found = await client.resolve_stack_images(spec, only_changed=True, skip={*followed, *skip})
    found.digests.update({name: one.content_id for name, one in found.pushed.items()})
    newest = await client.resolve_images(sorted(followed.difference(skip)), namespace=spec.name)
    found.MergeFrom(newest)
    return found


def _mode(loaded: LoadedStack, resolve_image: str | None) -> str:
    """Return the given mode of lookups, or else the file's. Raises InvalidInput."""
    if resolve_image is None:
        return loaded.spec.resolve_image
    if resolve_image not in RESOLVE_MODES:
        raise InvalidInput(
            f"invalid resolve_image {resolve_image!r}: expected always, changed or never"
        )
    return resolve_image


def _follows_some_tags(loaded: LoadedStack, resolve_image: str | None) -> bool:
    """The file's `changed` does not apply to its `followed_images`. The flag has no exceptions."""
    return resolve_image is None and loaded.spec.resolve_image == "changed"


def _selected_spec(
    loaded: LoadedStack, request: DeployStackRequest, resolve_image: str | None
) -> StackSpec:
    """Return a copy of the part of a loaded stack that a request deploys."""
    spec = selected(loaded.spec, request.services) if request.services else deepcopy(loaded.spec)
    if _mode(loaded, resolve_image) == "never":
        disable_pinning(spec)
    return spec


def _images(spec: StackSpec) -> set[str]:
    return {image for task in stack_tasks(spec) for image in images_of(task)}
