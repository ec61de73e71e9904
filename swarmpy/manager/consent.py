"""Refuses the write of a control API call that has a risk which the call does not accept."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from swarmpy.core.findings.consent import Consent, in_request
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.rpc.call_warnings import reported_to, warn

REQUEST: ContextVar[Any] = ContextVar("request", default=None)
"""The request of the call that is being served. None in controllers, which have their own rules."""


@contextmanager
def checked_risks(*, is_dry_run: bool) -> Iterator[None]:
    """Report the findings of a block that prepares a transaction, as they count in the call.

    Raises:
        StateConflict: it is no dry run, and the call does not accept one of the risks.
    """
    request = REQUEST.get()
    if request is None:
        yield
        return
    found: list[Finding] = []
    with reported_to(lambda one: found.append(in_request(one, request))):
        yield
    if not is_dry_run:
        require_consent(Consent(getattr(request, "accept", ())), found)
    for finding in found:
        warn(finding)


def require_consent(consent: Consent, findings: Sequence[Finding]) -> None:
    """Raise as `Consent.require`, with a remedy that a client of 0.7 can follow too.

    The leader cannot tell a client's version. A newer one shows the field `remedy` instead.
    """
    if refused := consent.refused(findings):
        error = consent.refusal(refused)
        error.fields["remedy"] = error.remedy
        error.remedy = f"a client of SwarmPy 0.7 has to be upgraded first; {error.remedy}"
        raise error
