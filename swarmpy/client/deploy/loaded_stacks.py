"""Deploys a loaded Compose file. The CLI, the dashboard and the SDK all use this."""

from collections.abc import Callable, Collection, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from swarmpy.client.api.stack_variables import StackVariableCalls
from swarmpy.client.api.stacks import MIGRATION_TIMEOUT_S, StackCalls
from swarmpy.client.push.images import ImageCalls
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.pb.binds_pb2 import BindSource
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    ObjectName,
    ResolveImagesResponse,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import StackInputs
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import reported_to, warn

if TYPE_CHECKING:
    from swarmpy.client.deploy.checkout import Checkout
    from swarmpy.client.deploy.deployment import Deployment
    from swarmpy.core.container.images import ImageBuild
    from swarmpy.core.stack.builds import BuiltImages
    from swarmpy.core.stack.image_choice import MovedTag


class _DefaultMode(str):
    """The released default of `resolve_image`. Unlike an argument, it yields to the file's key."""

    __slots__ = ()


_DEFAULT_MODE = _DefaultMode("always")


@dataclass(frozen=True, slots=True)
class _Lookups:
    """The tags that were looked up early, and the warnings that are still to be reported."""

    images: Collection[str] = ()
    found: ResolveImagesResponse = field(default_factory=ResolveImagesResponse)
    warnings: Sequence[Finding] = ()


class _LoadedStack(Protocol):
    """The result of `swarmpy.manifest.load.load_stack`."""

    @property
    def spec(self) -> StackSpec: ...
    @property
    def builds(self) -> Sequence[ImageBuild]: ...
    @property
    def rollback_on_failure(self) -> bool: ...
    @property
    def kept(self) -> Sequence[tuple[str, str]]: ...
    @property
    def bind_sources(self) -> Sequence[BindSource]: ...
    @property
    def findings(self) -> Sequence[Finding]: ...
    @property
    def local_findings(self) -> Sequence[Finding]: ...
    @property
    def implicit_variables(self) -> frozenset[str]: ...
    @property
    def implicit_paths(self) -> frozenset[str]: ...
    @property
    def compose_files(self) -> Sequence[Path]: ...
    @property
    def env_files(self) -> Sequence[Path]: ...
    @property
    def contexts(self) -> Sequence[str]: ...
    @property
    def profiles(self) -> frozenset[str]: ...
    @property
    def inputs(self) -> StackInputs | None: ...


class LoadedStackCalls(StackVariableCalls, ImageCalls, StackCalls):
    async def deploy_loaded(  # noqa: PLR0913  the flags of `stack deploy`
        self,
        loaded: _LoadedStack,
        *,
        dry_run: bool = False,
        reason: str = "",
        check_index: int = 0,
        resolve_image: str = _DEFAULT_MODE,
        allow_empty_secrets: bool = False,
        remove_now: bool = False,
        take_over: bool = False,
        no_backup: bool = False,
        no_rollback: bool = False,
        ignore_stored: bool = False,
        migration_timeout_s: float = MIGRATION_TIMEOUT_S,
        image_digests: Mapping[str, str] | None = None,
        built: BuiltImages | None = None,
        services: Sequence[str] = (),
        fail_on: str | None = None,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> DeployStackResponse:
        """Deploy the result of `load_stack` as `swarmpy stack deploy` does, without waiting.

        It looks up image tags and sends the project's files. The arguments are that command's
        flags. To deploy exactly what a dry run showed, pass its `index` as `check_index`, and its
        `image_digests`. No image is built: `deploy_stack` does that, and passes `built`.
        `fail_on` also applies to `loaded.findings`, which are not passed to `on_finding`.
        Like the flag, `resolve_image` overrides `x-swarmpy.resolve_image` only if it is given.

        Raises as `deploy`.
        """
        request = DeployStackRequest(
            dry_run=dry_run,
            reason=reason,
            check_index=check_index,
            refuse_emptied_secrets=not allow_empty_secrets,
            remove_now=remove_now,
            take_over=take_over,
            backup_first=not no_backup,
            rollback_on_failure=not no_rollback,
            ignore_stored=ignore_stored,
            services=services,
            accept=accepted_codes(accept),
        )
        deployment = await self._prepare(loaded, request, fail_on, on_finding)
        await self._resolve_images(deployment, loaded, built, resolve_image)
        if image_digests is not None:
            request.ClearField("keepable_images")
            request.image_digests.clear()
            request.image_digests.update(image_digests)
        if on_finding:
            deployment.report(one.finding() for one in await self._moved_tags(request, loaded))
        response = await deployment.run(migration_timeout_s)
        self._report_result(deployment, loaded, response)
        return response

    async def _prepare(
        self,
        loaded: _LoadedStack,
        request: DeployStackRequest,
        fail_on: str | None,
        on_finding: Callable[[Finding], None] | None,
        show_file_findings: Callable[[], None] = lambda: None,
    ) -> Deployment:
        """Add a loaded file to a request that has the caller's options.

        A wrong context or project can cause the file's findings, so those are shown afterwards.
        """
        from swarmpy.client.deploy.checkout import read_checkout  # noqa: PLC0415
        from swarmpy.client.deploy.deployment import require_context  # noqa: PLC0415
        from swarmpy.core.stack.stored_inputs import refuse_stored  # noqa: PLC0415

        stack, deployment = loaded.spec.name, self._deployment(request, fail_on, on_finding)
        request.spec.CopyFrom(loaded.spec)
        if loaded.compose_files:  # a text, as from the dashboard, has neither context nor origin
            require_context(stack, self._connection.context_name, loaded.contexts)
        async with raising_first_error() as group:
            stored = None if request.ignore_stored else group.create_task(self._used_stored(loaded))
            if loaded.compose_files:
                checkout = await read_checkout(
                    loaded.compose_files, loaded.env_files, loaded.profiles
                )
                deployment.checkout = checkout
                request.origin.CopyFrom(checkout.origin)
                if on_finding:
                    deployment.report(await self._compare_project(stack, checkout))
        show_file_findings()
        if stored is not None:
            refuse_stored(stack, *stored.result())
        if loaded.inputs is not None:
            request.inputs.CopyFrom(loaded.inputs)
        request.keep_content.extend(ObjectName(kind=kind, name=name) for kind, name in loaded.kept)
        request.bind_sources.extend(loaded.bind_sources)
        request.rollback_on_failure &= loaded.rollback_on_failure
        request.ignore_stored = True  # checked above
        request.reads_outcome = True
        deployment.check(loaded.findings)
        deployment.report(loaded.local_findings)
        return deployment

    async def _compare_project(self, stack: str, checkout: Checkout) -> list[Finding]:
        """Return `ProjectChanged` if it applies. Unlike a plan, this needs no valid file."""
        from swarmpy.core.stack.origin import running_revision  # noqa: PLC0415

        try:
            running = running_revision(await self.stack_revisions(stack))
        except NotFound, PermissionDenied:
            return []
        return await checkout.compare_project(stack, running.origin) if running else []

    async def _look_up_unbuilt(
        self, loaded: _LoadedStack, request: DeployStackRequest, resolve_image: str | None
    ) -> _Lookups:
        """Look up the tags that no build can move. It may run during the builds."""
        from swarmpy.core.container.images import canonical_repository  # noqa: PLC0415

        spec = _selected_spec(loaded, request, resolve_image)
        built = {canonical_repository(one.image) for one in loaded.builds}
        images = {image for image in _images(spec) if canonical_repository(image) not in built}
        warnings: list[Finding] = []
        with reported_to(warnings.append):
            found = await self._look_up(loaded, spec, images, resolve_image)
        return _Lookups(images, found, warnings)

    async def _resolve_images(
        self,
        deployment: Deployment,
        loaded: _LoadedStack,
        built: BuiltImages | None,
        resolve_image: str | None,
        early: _Lookups | None = None,
    ) -> None:
        """Add the built images and the digests of the other tags to the deployment's request."""
        from swarmpy.core.findings.catalogue import client as codes  # noqa: PLC0415
        from swarmpy.core.stack.builds import BuiltImages, apply_lookups  # noqa: PLC0415
        from swarmpy.core.stack.image_choice import followed_images, keepable_images  # noqa: PLC0415
        from swarmpy.core.stack.selection import merged  # noqa: PLC0415

        request, early = deployment.request, early or _Lookups()
        spec = _selected_spec(loaded, request, resolve_image)
        if loaded.builds and built is None:
            deployment.report([codes.IMAGES_NOT_BUILT()])
        built = built or BuiltImages()
        remaining = _images(spec).difference(built.private, early.images)
        found = await self._look_up(loaded, spec, remaining, resolve_image)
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

    async def _look_up(
        self, loaded: _LoadedStack, spec: StackSpec, images: set[str], resolve_image: str | None
    ) -> ResolveImagesResponse:
        """Look up some of the images of `spec`."""
        from swarmpy.core.stack.image_choice import followed_images  # noqa: PLC0415

        if not images:
            return ResolveImagesResponse()
        skip = _images(spec) - images
        if _follows_some_tags(loaded, resolve_image):
            followed = followed_images(spec, (one.image for one in loaded.builds))
            found = await self._resolve_followed(spec, followed, skip)
        else:
            only_changed = _mode(loaded, resolve_image) == "changed"
            found = await self.resolve_stack_images(spec, only_changed=only_changed, skip=skip)
        for image in skip:  # it has the running digest, which must not replace another result
            found.digests.pop(image, None)
            found.pushed.pop(image, None)
        return found

    async def _resolve_followed(
        self, spec: StackSpec, followed: set[str], skip: Collection[str]
    ) -> ResolveImagesResponse:
        """Keep the running digests, except those of `followed` and of pushed images."""
        found = await self.resolve_stack_images(spec, only_changed=True, skip={*followed, *skip})
        found.digests.update({name: one.content_id for name, one in found.pushed.items()})
        newest = await self.resolve_images(sorted(followed.difference(skip)), namespace=spec.name)
        found.MergeFrom(newest)
        return found

    async def _moved_tags(
        self, request: DeployStackRequest, loaded: _LoadedStack
    ) -> list[MovedTag]:
        """Return the tags that would give data another image, except those that the file builds."""
        from swarmpy.core.container.pushed_images import content_name  # noqa: PLC0415
        from swarmpy.core.stack.image_choice import moved_tags  # noqa: PLC0415
        from swarmpy.core.stack.selection import selected  # noqa: PLC0415

        built = {one.image for one in loaded.builds}
        digests = {
            image: digest
            for image, digest in request.image_digests.items()
            if not any(image in {name, content_name(name, digest)} for name in built)
        }
        if not digests:
            return []
        try:
            deployed = await self.stack(request.spec.name)
        except NotFound, PermissionDenied:
            return []
        spec = selected(request.spec, request.services) if request.services else request.spec
        return moved_tags(spec, digests, deployed.services, deployed.tasks)

    @staticmethod
    def _report_result(
        deployment: Deployment,
        loaded: _LoadedStack,
        response: DeployStackResponse,
    ) -> None:
        """Add the digests to a response, and report what only the client can conclude from it."""
        from swarmpy.core.stack.image_choice import with_digests  # noqa: PLC0415

        digests = with_digests(deployment.request.image_digests, response.node_digests)
        response.image_digests.update(digests)

    async def _used_stored(self, loaded: _LoadedStack) -> tuple[set[str], list[str]]:
        """Return the stack's stored variables and files that a loaded file would have used."""
        async with raising_first_error() as group:
            files = group.create_task(self._stored_files(loaded))
            variables = await self._listed_variables(loaded.spec.name)
        return {one.name for one in variables} & loaded.implicit_variables, files.result()

    async def _stored_files(self, loaded: _LoadedStack) -> list[str]:
        from swarmpy.core.stack.stored_inputs import used_stored_files  # noqa: PLC0415

        files: list[str] = []
        for source in await self.git_sources():
            if source.name == loaded.spec.name:
                files += used_stored_files(source, loaded.implicit_paths)
        return files


def _mode(loaded: _LoadedStack, resolve_image: str | None) -> str:
    """Return the given mode of lookups, or else the file's. Raises InvalidInput."""
    from swarmpy.core.container.images import RESOLVE_MODES  # noqa: PLC0415

    if resolve_image is None or resolve_image is _DEFAULT_MODE:
        return loaded.spec.resolve_image
    if resolve_image not in RESOLVE_MODES:
        raise InvalidInput(
            f"invalid resolve_image {resolve_image!r}: expected always, changed or never"
        )
    return resolve_image


def _follows_some_tags(loaded: _LoadedStack, resolve_image: str | None) -> bool:
    """The file's `changed` does not apply to its `followed_images`. The flag has no exceptions."""
    is_from_file = resolve_image is None or resolve_image is _DEFAULT_MODE
    return is_from_file and loaded.spec.resolve_image == "changed"


def _selected_spec(
    loaded: _LoadedStack, request: DeployStackRequest, resolve_image: str | None
) -> StackSpec:
    """Return a copy of the part of a loaded stack that a request deploys."""
    from swarmpy.core.stack.builds import disable_pinning  # noqa: PLC0415
    from swarmpy.core.stack.selection import selected  # noqa: PLC0415

    spec = selected(loaded.spec, request.services) if request.services else deepcopy(loaded.spec)
    if _mode(loaded, resolve_image) == "never":
        disable_pinning(spec)
    return spec


def _images(spec: StackSpec) -> set[str]:
    from swarmpy.core.container.images import images_of, stack_tasks  # noqa: PLC0415

    return {image for task in stack_tasks(spec) for image in images_of(task)}
