"""Resolves image tags to the content ids of pushed images, or to digests at their registries."""

import asyncio
from contextlib import suppress

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.images import digests_for, is_tagged_name
from swarmpy.core.container.logins import logins_for
from swarmpy.core.container.platforms import node_platforms
from swarmpy.core.container.pull_secrets import pull_credentials
from swarmpy.core.container.pushed_images import find_pushed
from swarmpy.core.findings.catalogue.rollout import IMAGE_IN_OTHER_NAMESPACE
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.model.service import NO_STACK
from swarmpy.errors import EngineUnavailable, ImageMissing, InvalidInput, SwarmPyError
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.images.queries import namespace_of_service, resolve_pushed
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ResolveImagesRequest, ResolveImagesResponse
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.rpc import call_warnings
from swarmpy.store.view import View

RESOLVE_TIMEOUT_S = 10.0
"""Limit for all lookups of one request together."""
RECENT_LOOKUPS = 1000
"""How many digests keep their platforms in memory, for the deployment that follows a lookup."""


class Images:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def resolve_images(self, request: ResolveImagesRequest) -> ResolveImagesResponse:
        """Look up all images concurrently. A failed lookup is reported for its image alone.

        Raises:
            InvalidInput: an image name is malformed.
        """
        images = sorted({image for image in request.images if "@" not in image})
        for image in images:
            if not is_tagged_name(image):
                raise InvalidInput(
                    f"invalid image name {image!r}", remedy="write [REGISTRY/]REPOSITORY[:TAG]"
                )
        view = await self._ctx.read()
        pinned = {image for service in view.services for image in digests_for(service)}
        pinned.update(image for cron_job in view.cron_jobs for image in cron_job.image_digests)
        response = _resolve_pushed(view, request)

        async def resolve(image: str) -> None:
            try:
                async with asyncio.timeout(RESOLVE_TIMEOUT_S):
                    logins = _logins(view, request, image)
                    if digest := await self._look_up(image, logins, is_pinned=image in pinned):
                        response.digests[image] = digest
                        if self._ctx.image_platforms.get(digest):
                            response.with_platforms.append(image)
            except TimeoutError:
                response.errors[image] = f"no response within {RESOLVE_TIMEOUT_S:g} s"
            except SwarmPyError as error:
                response.errors[image] = error.message

        async with TaskGroup() as group:
            for image in images:
                if image not in response.pushed:
                    group.create_task(resolve(image))
        return response

    async def _look_up(
        self, image: str, logins: list[RegistryCredential], *, is_pinned: bool
    ) -> str:
        """Try the logins in order, as a node does. One that fails makes an image look local."""
        for login in logins[:-1]:
            with suppress(ImageMissing):
                if digest := await self._look_up_as(image, login, is_pinned=is_pinned):
                    return digest
        return await self._look_up_as(image, logins[-1] if logins else None, is_pinned=is_pinned)

    async def _look_up_as(
        self, image: str, credential: RegistryCredential | None, *, is_pinned: bool
    ) -> str:
        """Return the digest, or "" for an image that does not come from a registry."""
        resolver, view = self._ctx.images, self._ctx.store.view
        if resolver is None:
            if any(node.description.engine.startswith("docker") for node in view.nodes):
                raise EngineUnavailable("the leader runs without a container engine")
            return ""
        if not is_pinned and await resolver.is_local_only(image, credential):
            return ""
        found, recent = await resolver.look_up(image, credential), self._ctx.image_platforms
        recent.pop(found.digest, None)
        recent[found.digest] = node_platforms(found.platforms)
        if len(recent) > RECENT_LOOKUPS:
            del recent[next(iter(recent))]
        return found.digest


def _logins(view: View, request: ResolveImagesRequest, image: str) -> list[RegistryCredential]:
    """Return the credentials that the tasks of the request's service or namespace would use."""
    if not request.service:
        return logins_for(view.registry_credentials, image, request.namespace)
    service = view.services.resolve(request.service)
    namespace, references = namespace_of_service(view, service), service.spec.task.pod.pull_secrets
    secrets = filter(None, (newest_of(view.secrets.by("family", one.name)) for one in references))
    own = pull_credentials(image, (secret.spec for secret in secrets), namespace)
    return [*own, *logins_for(view.registry_credentials, image, namespace)]


def _resolve_pushed(view: View, request: ResolveImagesRequest) -> ResolveImagesResponse:
    """Return a response with the images that were pushed to the request's namespace."""
    response, namespace = ResolveImagesResponse(), request.namespace
    if request.service and len(view.pushed_images):
        namespace = namespace_of_service(view, view.services.resolve(request.service))
    in_default = AccessQuestion(verb="list", resource="images", namespace=NO_STACK)
    may_warn = namespace and not request.service and caller_may(view, in_default)
    for image in sorted({*request.images, *request.pushed_only}):
        pushed = None if "@" in image else resolve_pushed(view, namespace, image)
        if pushed is not None:
            response.pushed[image].CopyFrom(pushed)
            if image in request.images:
                response.digests[image] = pushed.content_id
        elif may_warn and "@" not in image:
            _warn_of_default_namespace(view, image, namespace)
    return response


def _warn_of_default_namespace(view: View, image: str, namespace: str) -> None:
    """It is easy to forget --namespace when pushing."""
    if find_pushed(view.pushed_images.by("namespace", NO_STACK), image, {}) is not None:
        call_warnings.warn(IMAGE_IN_OTHER_NAMESPACE(image, pushed_to=NO_STACK, namespace=namespace))
