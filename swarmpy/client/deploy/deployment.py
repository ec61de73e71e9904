"""Plans and commits one deployment request, and reports each of its findings once."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from copy import deepcopy
from fnmatch import fnmatchcase

from swarmpy.client.deploy.checkout import Checkout
from swarmpy.client.transport.connection import Connection
from swarmpy.client.transport.consent import add_accepted
from swarmpy.core.findings.catalogue import in_current_form
from swarmpy.core.findings.catalogue.origin import CONCURRENT_DEPLOYMENT
from swarmpy.core.findings.consent import Consent, in_request
from swarmpy.core.findings.finding import identities, is_risk, kind_name, merged
from swarmpy.core.findings.policy import is_refused, threshold, unsilenced
from swarmpy.core.stack.consent import deployment_consent, foreign_removals
from swarmpy.core.storage.binds.tree import DISK_WAIT_S
from swarmpy.errors import InUse, InvalidInput, StateConflict, TimedOut
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import StackRevision
from swarmpy.rpc.call_warnings import reported_to, warn

_MIGRATION_POLL_S = 1.0
_RESTORE_POINT_S = 24 * 3600.0
"""How long the call may take if the leader first has to make a restore point."""
_KNOWN_BEFORE_BUILD = frozenset(
    {
        "ConcurrentDeployment",
        "DataDirectoryChanged",
        "DataHidden",
        "InitialPasswordChanged",
        "BindingLost",
        "MajorVersionChanged",
        "RouteBypassed",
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
        self.revisions: Sequence[StackRevision] = ()
        """The stack's, if the deployment has a file to compare with them."""
        self.findings: list[Finding] = []
        """Those of the client and of the plans so far, unless they are silenced."""
        self.is_printed: Callable[[Finding], bool] | None = None
        """Set by a caller that prints the findings, so that a refusal does not repeat them."""
        self._stack_fail_on: Sequence[str] = ()
        self._connection = connection
        self._on_finding = on_finding
        self._seen = identities(())
        add_accepted(request)
        request.reads_findings = on_finding is not None
        request.knows_stack_variables = True
        request.fail_on = threshold(fail_on)
        request.overrides_fail_on = fail_on is not None

    @property
    def consent(self) -> Consent:
        return deployment_consent(self.request, self.revisions, self._stack_fail_on)

    async def run(self, migration_timeout_s: float) -> DeployStackResponse:
        if self.request.dry_run:
            return await self.plan()
        has_checks = self.request.fail_on or self.checkout or self.findings
        if has_checks or self._on_finding:
            await self.plan()
        return await self.commit(migration_timeout_s)

    async def plan(self, *, before_build: bool = False) -> DeployStackResponse:
        """Return the plan. Before a commit, report only what can stop it.

        Raises as `check`, and the errors of the deployment. A risk is left to `require_consent`.
        """
        request = self.request
        is_final = request.dry_run and not before_build
        with nullcontext() if is_final else reported_to(lambda _repeated: None):
            planned = await self._dry_run()
        if not request.dry_run:
            self._stack_fail_on = planned.fail_on
        if not request.HasField("base_revision") and not request.revision:
            request.base_revision = planned.base_revision
        found = self._in_current_form(planned.findings)
        if before_build:
            found = [one for one in found if kind_name(one) in _KNOWN_BEFORE_BUILD]
        found += foreign_removals(self.findings, planned.changes)
        planned.ClearField("findings")
        planned.findings.extend(merged(found))
        self._pass_on([one for one in found if is_final or self._can_stop(one)])
        self.check(found)
        return planned

    def _in_current_form(self, findings: Iterable[Finding]) -> list[Finding]:
        return [in_request(in_current_form(one), self.request) for one in findings]

    def _can_stop(self, finding: Finding) -> bool:
        if is_risk(finding) or is_refused(finding, self.consent.fail_on):
            return True
        return finding.code == CONCURRENT_DEPLOYMENT.code

    def require_consent(self) -> None:
        """Raise StateConflict if a finding so far is a risk that is not accepted, or is refused."""
        if found := self.consent.refused(self.findings):
            raise self.refusal(found)

    def refusal(self, findings: Sequence[Finding]) -> StateConflict:
        are_printed = self.is_printed is not None and all(map(self.is_printed, findings))
        return self.consent.refusal(findings, are_printed=are_printed)

    async def _dry_run(self) -> DeployStackResponse:
        preview = deepcopy(self.request)
        preview.dry_run = True
        return await self._connection.read(
            lambda c: c.DeployStack, preview, extra_s=_project_files_s(preview)
        )

    async def commit(self, migration_timeout_s: float) -> DeployStackResponse:
        """Raises as `require_consent`. The leader checks its own findings again."""
        self.require_consent()
        response = await self._send(self.request, migration_timeout_s)
        self._pass_on(self._in_current_form(response.findings))
        return response

    def report(self, findings: Iterable[Finding]) -> None:
        """Report findings of the client. Raises as `check`."""
        kept = unsilenced(findings, self.request.spec.silence)
        for one in kept:
            (self._on_finding or warn)(one)
        self._seen.update(identities(kept))
        self.check(kept)

    def check(self, findings: Iterable[Finding]) -> None:
        """Record findings that the caller shows. Raises StateConflict if `fail_on` refuses one.

        Before a commit, a risk does not raise yet, because a person may still accept it.
        """
        self.findings += unsilenced(findings, self.request.spec.silence)
        consent = self.consent
        refused = consent.refused(self.findings)
        is_plan = self.request.dry_run
        if any(is_refused(x, consent.fail_on) and (is_plan or not is_risk(x)) for x in refused):
            raise self.refusal(refused)

    def _pass_on(self, findings: Sequence[Finding]) -> None:
        for one in findings:
            if self._on_finding and identities([one]) - self._seen:
                self._on_finding(one)
        self._seen.update(identities(findings))

    async def _send(self, request: DeployStackRequest, timeout_s: float) -> DeployStackResponse:
        """Send a deployment, again and again while the leader refuses it for a migration."""
        loop, awaited = asyncio.get_running_loop(), ""
        until = loop.time() + timeout_s
        extra_s = _RESTORE_POINT_S if request.backup_first else _project_files_s(request)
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


def _project_files_s(request: DeployStackRequest) -> float:
    """Return how long the leader may wait for nodes to compare and then to create directories."""
    has_files = request.revision or any(one.content.entries for one in request.bind_sources)
    return 2 * DISK_WAIT_S if has_files else 0.0
