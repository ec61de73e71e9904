"""Plans and commits one deployment request, and reports each of its findings once."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from copy import deepcopy

from swarmpy.client.connection import Connection
from swarmpy.core.findings.finding import identities
from swarmpy.core.findings.policy import at_least, refuse, threshold, unsilenced
from swarmpy.errors import InUse, TimedOut, WrongState
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
)
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_RISK, Finding
from swarmpy.rpc.call_warnings import reported_to, warn

_MIGRATION_POLL_S = 1.0
_RESTORE_POINT_S = 60.0
"""How long the leader may wait for the restore point before an upgrade."""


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
        self._connection = connection
        self._limit = threshold(fail_on)
        self._on_finding = on_finding
        self._seen = identities(())
        request.reads_findings = on_finding is not None
        request.knows_stack_variables = True
        request.fail_on = self._limit  # the state can change after the plan

    async def run(self, migration_timeout_s: float) -> DeployStackResponse:
        if self.request.dry_run:
            return await self.plan()
        if self._limit or self._on_finding or self.request.keep_content:
            await self.plan()
        return await self.commit(migration_timeout_s)

    async def plan(self) -> DeployStackResponse:
        """Return the plan. Before a commit, only its risks and refused findings are reported."""
        is_final = self.request.dry_run
        preview = deepcopy(self.request)
        preview.dry_run = True
        with nullcontext() if is_final else reported_to(lambda _repeated: None):
            planned = await self._connection.read(lambda c: c.DeployStack, preview)
        if preview.keep_content and not planned.kept_content:
            raise WrongState(
                "the leader runs an older version that cannot keep deployed configs or secrets",
                remedy="upgrade the managers, or deploy the stack with its files",
            )
        if self._limit and not planned.has_findings:
            raise WrongState(
                "nothing was deployed: the leader's version cannot apply --fail-on",
                remedy="upgrade the managers, or deploy without it",
            )
        early = at_least(planned.findings, self._limit or FINDING_SEVERITY_RISK)
        self._pass_on(planned.findings if is_final else early)
        refuse(planned.findings, self._limit)
        return planned

    async def commit(self, migration_timeout_s: float) -> DeployStackResponse:
        response = await self._send(self.request, migration_timeout_s)
        self._pass_on(response.findings)
        return response

    def report(self, findings: Iterable[Finding]) -> None:
        """Report findings of the client. Raises StateConflict if `fail_on` refuses one."""
        kept = unsilenced(findings, self.request.spec.silence)
        for one in kept:
            (self._on_finding or warn)(one)
        refuse(kept, self._limit)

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
