"""Client methods for stacks."""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING

from swarmpy.client.api.calls import Calls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.errors import NotFound, PermissionDenied, WrongState
from swarmpy.pb.binds_pb2 import BindSource
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    GetStackResponse,
    HandOverDataRequest,
    HandOverDataResponse,
    ListStackRevisionsRequest,
    ListStacksRequest,
    ObjectName,
    RemoveStackRequest,
    RemoveStackResponse,
    StackChange,
    StackSummary,
)
from swarmpy.pb.deployment_report_pb2 import DeploymentReport
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_VARIABLES,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import reported_to

if TYPE_CHECKING:
    from swarmpy.client.deploy.deployment import Deployment

MIGRATION_TIMEOUT_S = 600.0
"""How long a deployment waits for a running migration. With 0, it raises InUse at once."""
_KEPT_FIELD = re.compile(r"(\.replicas|\.secrets\[[^]]*\]\.id|\]\.secret\.id)$")


class StackCalls(Calls):
    """A stack is referenced by name."""

    async def deploy(  # noqa: PLR0913  one for each field of the request
        self,
        spec: StackSpec,
        *,
        reason: str = "",
        check_index: int = 0,
        image_digests: Mapping[str, str] | None = None,
        keep_content: Sequence[tuple[str, str]] = (),
        bind_sources: Sequence[BindSource] = (),
        remove_now: bool = False,
        allow_empty_secrets: bool = False,
        take_over: bool = False,
        no_backup: bool = False,
        rollback_on_failure: bool = False,
        migration_timeout_s: float = MIGRATION_TIMEOUT_S,
        services: Sequence[str] = (),
        ignore_stored: bool = False,
        fail_on: str | None = None,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> DeployStackResponse:
        """Create or update a stack atomically so that it matches `spec`.

        For a Compose file, use `deploy_stack`, which supplies the digests and the bind sources.

        `reason` is recorded in the revision of each service that changes. If `check_index` is the
        index of a plan, the stack must not have changed since that plan. `image_digests` come from
        `resolve_stack_images`; a service whose digest has changed is updated. `keep_content` lists
        the ("config" or "secret", name) of files in `spec` that keep their deployed content.
        With the `bind_sources` of a loaded file, missing directories are created and project files
        travel with the stack. The services, ports and routes that `spec` lacks are removed when the
        deployment has succeeded, or at once with `remove_now`. A secret may become empty only with
        `allow_empty_secrets`. If a migration of the stack is running, the call first waits for it,
        unless `take_over` is set. With `services`, only those and what they refer to are changed,
        and nothing is removed. `ignore_stored` accepts the risk `StoredValuesUnused`.
        An upgrade of a stack with backups first makes a restore point, unless `no_backup` is set.

        A risk raises StateConflict, and nothing changes, unless `accept` has it as CODE or
        CODE:OBJECT. With `fail_on="warning"`, so does a warning. Any value of `fail_on` replaces
        the further codes of the stack's `x-swarmpy.fail_on`.
        `on_finding` receives each finding once, and the risks before the commit.
        Without it, findings are logged as warnings or returned in the response's notes.

        A suspended cron job stays suspended unless its spec has `resume`. Load balancers, network
        policies, accounts, roles and role bindings are removed only if the previous revision
        declared them, and never by a spec that has a `source` or secrets and declares none.

        With `rollback_on_failure`, all changed services return to their previous version if one of
        them fails. Otherwise each follows its own failure action.

        Returns the objects that were created, updated, removed or unchanged. Raises InvalidInput,
        StateConflict, or TimedOut if the migration outlasts `migration_timeout_s`.
        """
        request = DeployStackRequest(
            spec=spec,
            reason=reason,
            check_index=check_index,
            image_digests=image_digests,
            keep_content=[ObjectName(kind=kind, name=name) for kind, name in keep_content],
            bind_sources=bind_sources,
            remove_now=remove_now,
            refuse_emptied_secrets=not allow_empty_secrets,
            take_over=take_over,
            backup_first=not no_backup,
            rollback_on_failure=rollback_on_failure,
            services=services,
            ignore_stored=ignore_stored,
            reads_outcome=True,
            accept=accepted_codes(accept),
        )
        return await self._deployment(request, fail_on, on_finding).run(migration_timeout_s)

    def _deployment(
        self,
        request: DeployStackRequest,
        fail_on: str | None,
        on_finding: Callable[[Finding], None] | None,
    ) -> Deployment:
        from swarmpy.client.deploy.deployment import Deployment  # noqa: PLC0415  not for listings

        return Deployment(self.connection, request, fail_on, on_finding)

    async def plan_stack(  # noqa: PLR0913  one for each field of the request
        self,
        spec: StackSpec,
        *,
        image_digests: Mapping[str, str] | None = None,
        keep_content: Sequence[tuple[str, str]] = (),
        check_index: int = 0,
        bind_sources: Sequence[BindSource] = (),
        remove_now: bool = False,
        rollback_on_failure: bool = False,
        allow_empty_secrets: bool = False,
        services: Sequence[str] = (),
        ignore_stored: bool = False,
        fail_on: str | None = None,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> DeployStackResponse:
        """Return what `deploy` would change and where new tasks would run, without deploying.

        For a Compose file, use `deploy_stack` with `dry_run`.
        """
        request = DeployStackRequest(
            spec=spec,
            dry_run=True,
            backup_first=True,
            image_digests=image_digests,
            check_index=check_index,
            bind_sources=bind_sources,
            remove_now=remove_now,
            rollback_on_failure=rollback_on_failure,
            refuse_emptied_secrets=not allow_empty_secrets,
            services=services,
            ignore_stored=ignore_stored,
            reads_outcome=True,
            accept=accepted_codes(accept),
        )
        request.keep_content.extend(ObjectName(kind=kind, name=name) for kind, name in keep_content)
        return await self._deployment(request, fail_on, on_finding).plan()

    async def stack_revisions(
        self, name: str, *, hide_stored: bool = False, with_records: bool = False
    ) -> list[StackRevision]:
        """List the releases of a stack, oldest first. `hide_stored` masks its stored variables.

        `with_records` adds the revisions of commands and automatic rollbacks. The last revision
        then says what should run.
        """
        request = ListStackRevisionsRequest(
            stack=name, hide_stored=hide_stored, with_records=with_records
        )
        response = await self.connection.read(lambda c: c.ListStackRevisions, request)
        return list(response.revisions)

    async def deployment_report(self, name: str) -> DeploymentReport | None:
        """Return what a stack runs after its newest deployment has failed, and the next step.

        The result is None if that deployment has not failed.
        """
        request = ListStackRevisionsRequest(stack=name)
        response = await self.connection.read(lambda c: c.ListStackRevisions, request)
        return response.report if response.HasField("report") else None

    async def _revision(
        self, name: str, number: int = 0, *, hide_stored: bool = False, with_records: bool = True
    ) -> StackRevision:
        """Return a revision of a stack, by default the latest. Raises NotFound."""
        rows = await self.stack_revisions(name, hide_stored=hide_stored, with_records=with_records)
        for row in reversed(rows):
            if number in {0, row.number}:
                return row
        what = f"revision {number}" if number else "revisions"
        command = f"history {name}" if number else "deploy -c FILE"
        raise NotFound(f"stack {name!r} has no {what}", remedy=f"swarmpy stack {command}")

    async def last_good_revision(self, name: str) -> StackRevision:
        """Return the newest earlier revision that succeeded and that no user has rolled back.

        If a service was updated or removed by hand after a successful deployment, return that
        deployment's revision instead. An outcome that was not recorded counts as a success.

        Raises NotFound: there is none that differs from the stack.
        """
        from swarmpy.core.release.history import is_good, releases_in, rollback_target  # noqa: PLC0415

        history = await self.stack_revisions(name, with_records=True)
        revisions = releases_in(history)
        if revisions and is_good(revisions[-1]) and await self._has_left(name, revisions[-1]):
            return revisions[-1]
        target = rollback_target(revisions)
        if target is None:
            raise NotFound(
                f"stack {name!r} has no earlier revision that succeeded with another manifest",
                remedy=f"choose one from swarmpy stack history {name} with --to REVISION, or "
                "deploy a corrected manifest",
            )
        newest = revisions[-1]
        # Applying variables has kept the changes of commands, so its undo keeps them too.
        if newest.kind == REVISION_KIND_VARIABLES and target.number == newest.previous_release:
            return [row for row in history if row.number < newest.number][-1]
        return target

    async def _has_left(self, name: str, revision: StackRevision) -> bool:
        """Return whether a service no longer has its spec of a revision.

        A scale, a restart or a new secret does not count. Nor does a rollback, which rejects
        that spec.
        """
        changed = set(revision.spec_versions)
        for row in (row for row in (await self.stack(name)).services if not row.removing):
            is_undone = row.rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_ROLLED_BACK}
            if is_undone or row.spec_version == revision.spec_versions.get(row.spec.name):
                changed.discard(row.spec.name)
        if not changed:
            return False
        with reported_to(lambda _finding: None):  # the rollback repeats them
            planned = await self.rollback_stack(name, -1, dry_run=True)
        changes = (one for one in planned.changes if one.kind == "service")
        return any(one.name in changed and _changes_version(one) for one in changes)

    async def rollback_stack(  # noqa: PLR0913  the flags of `stack rollback`
        self,
        name: str,
        revision: int = 0,
        *,
        reason: str = "",
        dry_run: bool = False,
        take_over: bool = False,
        migration_timeout_s: float = MIGRATION_TIMEOUT_S,
        fail_on: str | None = None,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> DeployStackResponse:
        """Roll back a stack to a revision, including its configs and image digests.

        It keeps the passwords of databases, the replica counts that commands have set, and the
        variables and secrets that were changed after the release that it undoes.

        `revision` defaults to `last_good_revision`. Raises NotFound if it is no longer retained.
        It waits for a running migration, and treats findings, as `deploy` does.
        -1 is the last release, and keeps nothing: with `dry_run`, the `changes` then show what was
        changed by hand.
        """
        as_stored = revision == -1
        if as_stored:
            revision = (await self._revision(name, with_records=False)).number
        revision = revision or (await self.last_good_revision(name)).number
        request = DeployStackRequest(
            spec=StackSpec(name=name),
            revision=revision,
            as_stored=as_stored,
            reason=reason,
            dry_run=dry_run,
            take_over=take_over,
            reads_outcome=True,
            accept=accepted_codes(accept),
        )
        return await self._deployment(request, fail_on, on_finding).run(migration_timeout_s)

    async def stacks(self) -> list[StackSummary]:
        """List all stacks with their service and task counts."""
        response = await self.connection.read(lambda c: c.ListStacks, ListStacksRequest())
        return list(response.stacks)

    async def stack(self, name: str) -> GetStackResponse:
        """Return one stack with its services and tasks. Raises NotFound."""
        return await self.connection.read(lambda c: c.GetStack, GetStackRequest(stack=name))

    async def remove_stack(
        self,
        name: str,
        *,
        volumes: bool = False,
        accept: Sequence[str] = (),
        on_finding: Callable[[Finding], None] | None = None,
    ) -> RemoveStackResponse:
        """Remove what a stack's file has declared. Volume data is deleted only with `volumes`.

        `volumes` deletes the volumes of the latest file, and keeps those of earlier ones. The
        namespace stays if it has anything else, such as users, policies or objects of kubectl, or
        if the caller may not delete it. Use `wait_gone` to wait until the stack can be deployed
        again.

        Raises:
            StateConflict: data stays without its stored values, and `accept` lacks ValueLost.
            WrongState: the leader runs 0.7, and would also remove objects that are not the file's.
        """
        others: list[Finding] = []
        # The removal raises its own errors, and a role may allow it but not this read.
        with suppress(NotFound, PermissionDenied), reported_to(others.append):
            preview = GetStackRequest(stack=name, before_removal=True)
            await self.connection.read(lambda c: c.GetStack, preview)
        if names := sorted(item for finding in others for item in finding.objects):
            raise WrongState(
                f"stack {name!r} was not removed: the leader runs SwarmPy 0.7, and would also "
                f"remove {', '.join(names)}",
                remedy="upgrade the managers first; see docs/operations/upgrades.md",
            )
        with reported_to(on_finding) if on_finding else nullcontext():
            request = RemoveStackRequest(stack=name, volumes=volumes, accept=accepted_codes(accept))
            return await self.connection.write(lambda c: c.RemoveStack, request)

    async def hand_over_data(self, stack: str) -> HandOverDataResponse:
        """Give a namespace's members the data and backups of earlier namespaces of its name.

        It needs a cluster administrator. Raises NotFound.
        """
        request = HandOverDataRequest(stack=stack)
        return await self.connection.write(lambda c: c.HandOverData, request)


def _changes_version(change: StackChange) -> bool:
    """Return whether a service differs by more than its scale and the versions of its secrets."""
    if change.action == "unchanged":
        return False
    return not (change.fields and all(_KEPT_FIELD.search(one.field) for one in change.fields))
