"""Asks a person about the risks of a command, and before it deletes data or stops a service.

A command finds none of these itself. It passes its SDK calls to `Guard`, which asks the leader for
a dry run. Without a terminal nothing is asked, and the leader refuses the risks.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from swarmpy.cli.output.findings import FindingPrinter, show_finding
from swarmpy.cli.questions import Questions, cancelled
from swarmpy.cli.stack_context import check_context
from swarmpy.client.transport.consent import accepting
from swarmpy.client.transport.preview import findings_of
from swarmpy.core.findings.catalogue import accepted_codes, needs_confirmation
from swarmpy.core.findings.consent import Consent, items_for
from swarmpy.core.findings.finding import identities, is_risk, merged
from swarmpy.errors import SwarmPyError
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.rpc.call_warnings import reported_to, warn

if TYPE_CHECKING:
    from swarmpy.client.deploy.deployment import Deployment


class Guard:
    """The questions of one command. Creating it prints the context that the command changes."""

    def __init__(self, *stacks: str, yes: bool, accept: Sequence[str] | None = None) -> None:
        """Raises InvalidInput for an unknown code, or if the project has a wrong context."""
        self._accept = accepted_codes(accept or ())
        check_context(*stacks)
        self.questions = Questions(assume_yes=yes)
        self._confirmed = identities(())

    def run[R](self, call: Callable[[], R]) -> R:
        """Make an SDK call, after a question if it needs one. Raises as `confirm`."""
        if self.questions.can_ask:
            self.confirm(self._dry_run(call))
        return self._call(call)

    def each[T, R](self, call: Callable[[T], R], targets: Sequence[T]) -> Iterator[tuple[T, R]]:
        """Check all targets first, so that a refusal changes none. Yield each with its result."""
        findings: list[Finding] = []
        unknown: list[T] = []
        if self.questions.can_ask or len(targets) > 1:
            for target in targets:
                try:
                    findings += self._dry_run(partial(call, target))
                except SwarmPyError:  # the call may succeed after those for the earlier targets
                    unknown.append(target)
        self.confirm(findings)
        for target in targets:
            make_call = self.run if target in unknown else self._call
            yield target, make_call(partial(call, target))

    def confirm(self, findings: Iterable[Finding]) -> None:
        """Ask about the findings of a dry run that need it.

        Raises:
            StateConflict: the answer is no, or there is no terminal to ask about a risk.
        """
        consent = Consent(self._accept)
        pending = self._pending(consent, findings)
        if pending and self.questions.can_ask:
            for finding in pending:
                show_finding(finding)
            self._ask("Continue?", pending, consent)
            self._accept += items_for(filter(is_risk, pending))
        else:
            consent.require(pending)

    def confirm_deployment(self, deployment: Deployment, printer: FindingPrinter) -> bool:
        """Like `confirm`, for the findings of a deployment so far. Returns whether it has asked."""
        pending = self._pending(deployment.consent, deployment.findings)
        asks = bool(pending) and self.questions.can_ask
        printer.show(pending if asks else ())
        if asks:
            self._ask(f"Deploy {deployment.request.spec.name} anyway?", pending, deployment.consent)
            deployment.request.accept.extend(items_for(filter(is_risk, pending)))
        deployment.require_consent()
        return asks

    def _pending(self, consent: Consent, findings: Iterable[Finding]) -> list[Finding]:
        found = (one for one in findings if is_risk(one) or needs_confirmation(one))
        return merged(x for x in consent.unaccepted(found) if identities([x]) - self._confirmed)

    def _ask(self, question: str, pending: Sequence[Finding], consent: Consent) -> None:
        risks = list(filter(is_risk, pending))
        refusal = consent.refusal(risks, are_printed=True) if risks else cancelled()
        if not self.questions.ask(question, "--accept" if risks else "--yes"):
            raise refusal
        self._confirmed |= identities(pending)

    def _dry_run(self, call: Callable[[], object]) -> list[Finding]:
        with reported_to(lambda _finding: None):  # the call itself reports them
            return findings_of(call)

    def _call[R](self, call: Callable[[], R]) -> R:
        """Make the call with the accepted risks. Those of a question are not printed again."""
        found: list[Finding] = []
        try:
            with accepting(self._accept), reported_to(found.append):
                return call()
        finally:
            for finding in found:
                if identities([finding]) - self._confirmed:
                    warn(finding)
