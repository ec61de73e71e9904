"""Applies a user's choices to findings: the codes that are silenced, refused or accepted."""

from collections.abc import Callable, Collection, Iterable, Sequence

from swarmpy.core.findings.finding import is_risk
from swarmpy.errors import InvalidInput, StateConflict
from swarmpy.pb.findings_pb2 import (
    FINDING_SEVERITY_NOTE,
    FINDING_SEVERITY_RISK,
    FINDING_SEVERITY_UNSPECIFIED,
    FINDING_SEVERITY_WARNING,
    Finding,
    FindingSeverity,
)

SEVERITY_NAMES = {
    FINDING_SEVERITY_RISK: "risk",
    FINDING_SEVERITY_WARNING: "warning",
    FINDING_SEVERITY_NOTE: "note",
}
NOTHING = "none"
THRESHOLDS = {
    "risk": FINDING_SEVERITY_RISK,
    "warning": FINDING_SEVERITY_WARNING,
    NOTHING: FINDING_SEVERITY_UNSPECIFIED,
}
"""The values of --fail-on. A stack's `fail_on` can list codes too."""
REFUSABLE_VERBOSE_CODES = frozenset({"ContainerNameOnlyDns"})
"""Verbose notes that a release printed by default, so that a stack's `fail_on` may list them."""


def unsilenced(findings: Iterable[Finding], silence: Collection[str]) -> list[Finding]:
    """Return the findings without the warnings and notes whose codes are in `silence`."""
    return [one for one in findings if is_risk(one) or one.code not in silence]


def unaccepted(findings: Iterable[Finding], accept: Collection[str]) -> list[Finding]:
    """Return the findings that can stop a command which has these codes in --accept."""
    return [one for one in findings if one.code not in accept]


def threshold(fail_on: str | None) -> FindingSeverity.ValueType:
    """Parse the value of --fail-on. Raises InvalidInput."""
    if fail_on is None:
        return FINDING_SEVERITY_UNSPECIFIED
    if fail_on not in THRESHOLDS:
        raise InvalidInput(f"invalid --fail-on {fail_on!r}: expected risk, warning or none")
    return THRESHOLDS[fail_on]


def at_least(findings: Iterable[Finding], severity: FindingSeverity.ValueType) -> list[Finding]:
    """Return the findings that reach a threshold, if one is set. Verbose ones never do."""
    return [one for one in findings if 0 < severity <= one.severity and not one.verbose]


def refuse(findings: Iterable[Finding], fail_on: FindingSeverity.ValueType) -> None:
    """Raise StateConflict, with the field `codes`, if a finding reaches the threshold."""
    if found := at_least(findings, fail_on):
        reason = "" if any(one.code for one in found) else found[0].message
        raise _refusal("--fail-on", "the command", found, reason)


def is_refused(finding: Finding, fail_on: Collection[str]) -> bool:
    """Return whether a stack's `fail_on` has the code of a finding, or a severity it reaches."""
    if finding.code in fail_on:
        return not finding.verbose or finding.code in REFUSABLE_VERBOSE_CODES
    return any(at_least([finding], THRESHOLDS[name]) for name in fail_on if name in THRESHOLDS)


def refuse_for_stack(
    findings: Iterable[Finding],
    fail_on: Collection[str],
    is_printed: Callable[[Finding], bool] | None = None,
) -> None:
    """Like `refuse`, for a stack's setting. The error has a reason that was not printed yet."""
    if found := [one for one in findings if is_refused(one, fail_on)]:
        reasons = (one.message for one in found if not (is_printed and is_printed(one)))
        setting = "the stack's x-swarmpy.fail_on"
        raise _refusal(setting, "swarmpy stack deploy", found, next(reasons, ""))


def _refusal(setting: str, command: str, found: Sequence[Finding], reason: str) -> StateConflict:
    codes = list(dict.fromkeys(one.code for one in found if one.code))
    message = f"nothing was deployed: {setting} refuses {', '.join(codes) or 'a warning'}"
    # A warning without a code, such as one from a webhook, cannot be named.
    flag = f"--accept {','.join(codes)}" if codes else "--fail-on risk"
    return StateConflict(
        f"{message}: {reason}" if reason else message,
        remedy=f"if this is intended, add {flag} to {command}",
        fields={"codes": " ".join(codes)},
    )
