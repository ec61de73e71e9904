"""Client methods for the `swarmpy stack` commands that take several requests."""

# ruff: noqa: PLC0415  a listing must not import the Compose loader or the builder

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from swarmpy.client.api.cron_jobs import CronJobCalls
from swarmpy.client.api.dependencies import DependencyCalls
from swarmpy.client.api.stacks import MIGRATION_TIMEOUT_S
from swarmpy.client.deploy.loaded_stacks import LoadedStackCalls
from swarmpy.client.deploy.stored_inputs import labels_in_swarm, stored_values
from swarmpy.client.wait import Outcome
from swarmpy.client.watch.wait import WAIT_S, Asked, WaitCalls
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.auth.masks import Masks
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.core.findings.finding import identities, merged, uncoded
from swarmpy.core.findings.policy import at_least, unsilenced
from swarmpy.core.model.service import phase
from swarmpy.errors import CannotBePlaced, InvalidInput, PermissionDenied, StateConflict, Unhealthy
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    FollowStackResponse,
    LogsRequest,
    LogsResponse,
    SetStoppedResponse,
)
from swarmpy.pb.dispatcher_pb2 import LogOptions
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_WARNING, Finding
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_IN_PROGRESS
from swarmpy.rpc.call_warnings import reported_to, warn
lazy from swarmpy.core.container.pushed_images import engine_names_of


class StackCommandCalls(DependencyCalls, WaitCalls, LoadedStackCalls, CronJobCalls):
    async def deploy_stack(  # noqa: PLR0913  the flags of `stack deploy`
        self,
        name: str,
        *files: str | Path,
        environment: Mapping[str, str] | None = None,
        env_files: Sequence[str | Path] = (),
        profiles: Sequence[str] = (),
        services: Sequence[str] = (),
        build: bool = True,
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
        fail_on: str | None = None,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> DeployStackResponse:
        """Load Compose files, build and push their images, and deploy them as the stack `name`.

        The arguments are the flags of `swarmpy stack deploy`. `environment` replaces `os.environ`
        as the first source of variables, before `env_files` and those that the stack stores.
        Builds use the docker CLI, which writes to stderr. With
        `dry_run`, the response is a plan: images are built, but not pushed.

        The response has the `changes` and all `findings`. Pass it to `wait_outcome` or `wait_done`.
        Raises InvalidManifest, ImageMissing if a build fails, and the errors of `deploy`.
        """
        from swarmpy.client.deploy.builds import prepare_images, remove_old_tags, with_builds_of
        from swarmpy.client.deploy.image_lookups import (
            add_digests,
            add_images,
            look_up_unbuilt,
        )
        from swarmpy.client.deploy.preparation import prepare_deployment
        from swarmpy.manifest.load import load_stack
        from swarmpy.runtime.docker.build import inspect_builder_in_background

        if not (name and files):
            remedy = 'for example: deploy_stack("shop", "compose.yaml")'
            raise InvalidInput("deploy_stack needs a name and a Compose file", remedy=remedy)
        loop, found = asyncio.get_running_loop(), list[Finding]()
        stored = {} if ignore_stored else await stored_values(self, name)
        loaded = await asyncio.to_thread(
            load_stack,
            list(map(Path, files)),
            name=name,
            environment=os.environ if environment is None else environment,
            profiles=profiles,
            stored=lambda _name: stored,
            env_files=list(map(Path, env_files)),
            elsewhere=lambda: asyncio.run_coroutine_threadsafe(
                labels_in_swarm(self), loop
            ).result(),
        )
        loaded = with_builds_of(loaded, services)

        def report(*findings: Finding) -> None:
            for one in unsilenced(findings, loaded.spec.silence):
                if identities([one]) - identities(found):
                    found.append(one)
                    if on_finding:
                        on_finding(one)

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
            self,
            loaded,
            request,
            fail_on=fail_on,
            on_finding=report,
            show_file_findings=lambda: report(*merged(loaded.findings)),
        )
        if loaded.builds:
            await deployment.plan(before_build=True)
            if not dry_run:
                deployment.require_consent()
        builder = inspect_builder_in_background() if build and loaded.builds else None
        with reported_to(report):
            async with raising_first_error() as group:
                lookups = group.create_task(look_up_unbuilt(self, loaded, request, resolve_image))
                built = await prepare_images(self, loaded, builder=builder, dry_run=dry_run)
            deployment.check(found)  # a build can add warnings
            await add_images(
                self,
                deployment,
                loaded,
                built=built,
                resolve_image=resolve_image,
                early=lookups.result(),
            )
            response = await deployment.run(MIGRATION_TIMEOUT_S)
            add_digests(response, request)
        if builder is not None and not dry_run:
            await remove_old_tags(self, loaded)
        response.ClearField("findings")
        response.findings.extend(merged(found))
        for one in () if on_finding else at_least(response.findings, FINDING_SEVERITY_WARNING):
            warn(one)
        return response

    async def apply_stack_variables(  # noqa: PLR0913  the flags of `stack env apply`
        self,
        stack: str,
        *,
        dry_run: bool = False,
        reason: str = "",
        migration_timeout_s: float = MIGRATION_TIMEOUT_S,
        fail_on: str | None = None,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> DeployStackResponse:
        """Deploy a stack again with its stored variables, as `swarmpy stack env apply` does.

        It needs no checkout: the stack keeps its images, its files and the variables that came from
        a shell or an env file. Pass the response to `wait_outcome` or `wait_done`.

        Raises:
            InvalidManifest: the stack's Compose file cannot be resolved without its checkout.
            WrongState: the stack follows Git, or its last deployment has not recorded enough.
            StateConflict: a finding is refused, or the stack has changed in the meantime.
        """
        from swarmpy.client.deploy.variable_deployments import plan_variables, read_running_stack
        from swarmpy.manifest.load import load_running_stack

        running = await read_running_stack(self, stack)
        loaded = await asyncio.to_thread(load_running_stack, running)
        request = DeployStackRequest(dry_run=dry_run, reason=reason, accept=accepted_codes(accept))
        deployment = await plan_variables(
            self, running, loaded, request, fail_on=fail_on, on_finding=on_finding
        )
        return await (deployment.plan() if dry_run else deployment.commit(migration_timeout_s))

    async def wait_outcome(
        self, response: Asked | FollowStackResponse, *, timeout_s: float = WAIT_S
    ) -> Outcome:
        """Wait like `wait_done`, but return a failure instead of raising it. Raises TimedOut.

        After `follow_stack`, it waits for the newest commit or the rebuild. The time of a build
        does not count toward `timeout_s`.
        """
        from swarmpy.client.deploy.commits import commit_outcome

        if isinstance(response, FollowStackResponse):
            return await commit_outcome(self, response, timeout_s)
        found = list(getattr(response, "findings", ()))
        try:
            with reported_to(found.append):
                await self.wait_done(response, timeout_s=timeout_s)
        except (Unhealthy, CannotBePlaced) as error:
            return Outcome("failed", found, error.message, error.remedy)
        except StateConflict as error:
            return Outcome("superseded", found, error.message, error.remedy)
        if isinstance(response, DeployStackResponse) and response.revision:
            stored = await self._revision(response.stack.name, response.revision)
            if stored.outcome == REVISION_OUTCOME_IN_PROGRESS:
                return Outcome("in progress", found)
        return Outcome("succeeded", found)

    async def restart_services(
        self, *names: str, stack: str, accept: Sequence[str] = ()
    ) -> SetStoppedResponse:
        """Restart the named services of a stack, or all, with rolling updates. Jobs do not run.

        It first starts the stopped ones and waits for them. Pass the response to `wait_done`.
        """
        from swarmpy.client.deploy.stack_services import restart_order, selected_services

        rows = await selected_services(self, stack, names)
        if any(phase(row).is_stopped for row in rows):
            await self.wait_done(await self.start_services(*names, stack=stack))
        ordered = await restart_order(self, rows)
        return SetStoppedResponse(
            services=[await self.restart(x.id, accept=accept) for x in ordered]
        )

    async def stack_logs(  # noqa: PLR0913  # the options of `logs`
        self,
        name: str,
        *services: str,
        follow: bool = False,
        tail: int = -1,
        since_ms: int = 0,
        container: str = "",
        until_ms: int = 0,
        grep: str = "",
        retained: bool = False,
    ) -> AsyncGenerator[LogsResponse]:
        """Yield the `logs` of the named services of a stack, or of all, in order of arrival.

        With `retained`, they are in time order, and include services that the stack no longer has.
        """
        from swarmpy.client.deploy.stack_services import selected_services

        options = LogOptions(
            follow=follow,
            tail=tail,
            since_ms=since_ms,
            until_ms=until_ms,
            container=container,
            grep=grep,
        )
        if retained and name:
            requests = [LogsRequest(stack=name, services=services, options=options, retained=True)]
        else:
            rows = await selected_services(self, name, services)
            requests = [LogsRequest(target=row.id, options=options) for row in rows]
        streams = [self._read_logs(request) for request in requests]
        reads = {asyncio.ensure_future(anext(one, None)): one for one in streams}  # noqa: TID251
        try:
            while reads:
                for done in (await asyncio.wait(reads, return_when=asyncio.FIRST_COMPLETED))[0]:
                    stream = reads.pop(done)
                    if (response := done.result()) is not None:
                        reads[asyncio.ensure_future(anext(stream, None))] = stream  # noqa: TID251
                        yield response
        finally:  # a task group cannot span a yield
            for pending in reads:
                pending.cancel()
            await asyncio.gather(*reads, return_exceptions=True)
            await asyncio.gather(*(one.aclose() for one in streams))

    async def export_stack(
        self,
        name: str,
        revision: int = 0,
        *,
        show_values: bool = False,
        on_finding: Callable[[Finding], None] | None = None,
    ) -> str:
        """Return a revision, by default the latest, as the text of a Compose file.

        Without `show_values`, it refers to the stored variables instead of having their values.
        A built or pushed image has the name under which Compose finds it on the stack's nodes.
        A warning names each part that is left out, such as a secret's data. Raises NotFound.
        """
        from swarmpy.manifest.export.stack import export_with_warnings

        found = await self._revision(name, revision, hide_stored=not show_values)
        for config, row_id in zip(found.spec.configs, found.config_ids, strict=True):
            stored = (await self.config(row_id)).spec
            config.data = stored.data
            config.entries.update(stored.entries)
        values: dict[str, str] = {}
        if not show_values:
            with suppress(PermissionDenied):  # the leader has then masked all values
                values = await self.read_stack_variables(name)
        masks = Masks(values.items(), only_stored=True)
        for config in found.spec.configs:
            masks.hide(config)
        engine_names = engine_names_of(found, await self._listed_images(found.spec.name))
        report = on_finding or warn
        text = export_with_warnings(found.spec, lambda text: report(uncoded(text)), engine_names)
        for variable, value in values.items():
            text = text.replace(masks.mask_of(variable, value), f"${{{variable}:?}}")
        return text
