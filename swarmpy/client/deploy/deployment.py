"""Plans and commits one deployment request, and reports each of its findings once."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from copy import deepcopy
from fnmatch import fnmatchcase

from swarmpy.client.deploy.checkout import Checkout
from swarmpy.client.transport.connection import Connection
from swarmpy.core.findings.catalogue import origin
from swarmpy.core.findings.finding import identities, is_risk
from swarmpy.core.findings.policy import (
    at_least,
    is_refused,
    refuse,
    refuse_for_stack,
    threshold,
    unaccepted,
    unsilenced,
)
from swarmpy.errors import InUse, InvalidInput, TimedOut
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import DeploymentOrigin
from swarmpy.rpc.call_warnings import reported_to, warn

_MIGRATION_POLL_S = 1.0
_RESTORE_POINT_S = 60.0
"""How long the leader may wait for the restore point before an upgrade."""
_KNOWN_BEFORE_BUILD = frozenset(
    {
        "ConcurrentDeployment",
        "DataDirectoryChanged",
        "DataHidden",
        "InitialPasswordChanged",
        "LastHostRemoved",
        "LessProtection",
        "MountMoved",
        "RemovedWithData",
        "RouteExposed",
        "StartsEmpty",
    }
)
"""The leader's findings that cannot depend on whether a build gives a new image."""


def require_context(stack: str, context: str, allowed: Sequence[str]) -> None:
    """Raise InvalidInput if a project's `x-swarmpy.context` does not have this context."""
    if allowed and not any(fnmatchcase(context, pattern) for pattern in allowed):
        raise InvalidInput(
            f"the context is {context}, but x-swarmpy.context in the files for {stack} allows only "
            f"{', '.join(allowed)}",
            remedy="check that these are the right Compose files, or select another context with "
            "swarmpy --context NAME; swarmpy context ls lists them",
        )


def needs_confirmation(finding: Finding) -> bool:
    return is_risk(finding) or finding.code in origin.CODES


class Deployment:
    """A caller that acts between the steps calls `plan` and `commit`. Any other calls `run`."""

    def __init__(
        self,
        connection: Connection,
        request: DeployStackRequest,
        fail_on: str | None,
        on_finding: Callable[[Finding], None] | None,
    ) -> None:
        self.request = request
        self.checkout: Checkout | None = None
        self.findings: list[Finding] = []
        """Those of the client and of the plans so far, unless they are silenced or accepted."""
        self.is_printed: Callable[[Finding], bool] | None = None
        """Set by a caller that prints the findings, so that a refusal does not repeat them."""
        self._stack_fail_on: Sequence[str] = ()
        self._connection = connection
        self._limit = threshold(fail_on)
        self._on_finding = on_finding
        self._seen = identities(())
        request.reads_findings = on_finding is not None
        request.knows_stack_variables = True
        request.fail_on = self._limit  # the state can change after the plan
        request.overrides_fail_on = fail_on is not None

    async def run(self, migration_timeout_s: float) -> DeployStackResponse:
        if self.request.dry_run:
            return await self.plan()
        has_checks = self._limit or self.checkout or self.findings
        if has_checks or self._on_finding:
            await self.plan()
        return await self.commit(migration_timeout_s)

    async def plan(self, *, before_build: bool = False) -> DeployStackResponse:
        """Return the plan. Before a commit, report only what is refused or needs confirmation.

        Raises StateConflict if `fail_on` refuses a finding, and the errors of the deployment.
        """
        request = self.request
        is_final = request.dry_run and not before_build
        with nullcontext() if is_final else reported_to(lambda _repeated: None):
            planned = await self._dry_run()
        if not request.dry_run:
            self._stack_fail_on = planned.fail_on
        if not request.HasField("base_revision") and not request.revision:
            request.base_revision = planned.base_revision
        found = list(planned.findings)
        if before_build:
            found = [one for one in found if one.code in _KNOWN_BEFORE_BUILD]
        if self.checkout and planned.HasField("running"):
            mismatches = await self.checkout.compare(
                request.spec.name, planned.running, is_partial=bool(request.services)
            )
            if request.services:
                self._keep_origin_of_others(planned.running.origin, mismatches)
            mismatches = unsilenced(mismatches, request.spec.silence)
            found += mismatches
            planned.findings.extend(mismatches)
        self._pass_on([one for one in found if is_final or self._can_stop(one)])
        self.check(found)
        return planned

    def _keep_origin_of_others(
        self, running: DeploymentOrigin, mismatches: Sequence[Finding]
    ) -> None:
        """Record what still runs after a deployment of only some services."""
        recorded = self.request.origin
        recorded.ClearField("profiles")
        if running.HasField("profiles"):
            recorded.profiles = running.profiles
        if any(one.code == origin.STALE_CHECKOUT.code for one in mismatches):
            recorded.commit, recorded.has_changes = running.commit, True
            recorded.changes.CopyFrom(running.changes)

    def findings_to_confirm(self) -> list[Finding]:
        """Return the findings so far that a person is asked about, on any stack."""
        return list(filter(needs_confirmation, self.findings))

    def _can_stop(self, finding: Finding) -> bool:
        if needs_confirmation(finding) or at_least([finding], self._limit):
            return True
        return is_refused(finding, self._stack_fail_on)

    async def _dry_run(self) -> DeployStackResponse:
        preview = deepcopy(self.request)
        preview.dry_run = True
        return await self._connection.read(lambda c: c.DeployStack, preview)

    async def commit(self, migration_timeout_s: float) -> DeployStackResponse:
        response = await self._send(self.request, migration_timeout_s)
        self._stack_fail_on = ()  # a later finding cannot undo the commit
        self._pass_on(response.findings)
        return response

    def report(self, findings: Iterable[Finding]) -> None:
        """Report findings of the client. Raises StateConflict if `fail_on` refuses one."""
        kept = unsilenced(findings, self.request.spec.silence)
        for one in kept:
            (self._on_finding or warn)(one)
        self._seen.update(identities(kept))
        self.check(kept)

    def check(self, findings: Iterable[Finding]) -> None:
        """Like `report`, for findings that the caller shows."""
        request = self.request
        self.findings += unaccepted(unsilenced(findings, request.spec.silence), request.accept)
        refuse(self.findings, self._limit)
        refuse_for_stack(self.findings, self._stack_fail_on, self.is_printed)

    def _pass_on(self, findings: Sequence[Finding]) -> None:
        for one in findings:
            if self._on_finding and identities([one]) - self._seen:
                self._on_finding(one)
        self._seen.update(identities(findings))

    async def _send(self, request: DeployStackRequest, timeout_s: float) -> DeployStackResponse:
        """Send a deployment, again and again while the leader refuses it for a migration."""
        loop, awaited = asyncio.get_running_loop(), ""
        until = loop.time() + timeout_s
        extra_s = _RESTORE_POINT_S if request.backup_first else 0
        while True:
            try:
                return await self._connection.write(
                    lambda c: c.DeployStack, request, extra_s=extra_s
                )
            except InUse as error:
                if not (timeout_s and (name := error.fields.get("migration"))):
                    raise
                if loop.time() >= until:
                    message = f"nothing was deployed, because after {timeout_s:g} s {error.message}"
                    raise TimedOut(message, remedy=error.remedy) from None
                if name != awaited:
                    warn(f"waiting, because {error.message}; {error.remedy}")
                awaited = name
                request.waiting_since_ms = int(error.fields["waiting_since_ms"])
            await asyncio.sleep(_MIGRATION_POLL_S)
