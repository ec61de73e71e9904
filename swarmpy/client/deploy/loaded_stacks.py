"""The client method that deploys a loaded Compose file."""

# ruff: noqa: PLC0415  a listing must not import the steps of a deployment

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from swarmpy.client.api.stack_variables import StackVariableCalls
from swarmpy.client.api.stacks import MIGRATION_TIMEOUT_S, StackCalls
from swarmpy.client.push.images import ImageCalls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
)
from swarmpy.pb.findings_pb2 import Finding

if TYPE_CHECKING:
    from swarmpy.core.stack.builds import BuiltImages
    from swarmpy.manifest.load import LoadedStack


class LoadedStackCalls(StackVariableCalls, ImageCalls, StackCalls):
    async def deploy_loaded(  # noqa: PLR0913  the flags of `stack deploy`
        self,
        loaded: LoadedStack,
        *,
        dry_run: bool = False,
        reason: str = "",
        check_index: int = 0,
        resolve_image: str | None = None,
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
        from swarmpy.client.deploy.image_lookups import add_digests, add_images
        from swarmpy.client.deploy.preparation import prepare_deployment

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
        deployment = await prepare_deployment(
            self, loaded, request, fail_on=fail_on, on_finding=on_finding
        )
        await add_images(self, deployment, loaded, built=built, resolve_image=resolve_image)
        if image_digests is not None:
            # A plan's digests do not accept its risks, but any other digest is the caller's choice.
            found = request.image_digests
            same = [x for x in request.keepable_images if image_digests.get(x) == found.get(x)]
            request.keepable_images[:] = same
            request.image_digests.clear()
            request.image_digests.update(image_digests)
        response = await deployment.run(migration_timeout_s)
        add_digests(response, request)
        return response
