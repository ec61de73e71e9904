"""Applies a user's choices to findings: the codes that are silenced, or refused by `fail_on`."""

from collections.abc import Collection, Iterable

from swarmpy.core.findings.finding import is_risk, kind_name
from swarmpy.errors import InvalidInput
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
    return [one for one in findings if is_risk(one) or not _is_listed(one, silence)]


def _is_listed(finding: Finding, codes: Collection[str]) -> bool:
    """A stored list can name the cause of a risk, which was a code until 0.7."""
    return finding.code in codes or kind_name(finding) in codes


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


def is_refused(finding: Finding, fail_on: Collection[str]) -> bool:
    """Return whether `fail_on` has the code of a finding, or a severity it reaches."""
    if _is_listed(finding, fail_on):
        return not finding.verbose or finding.code in REFUSABLE_VERBOSE_CODES
    return any(at_least([finding], THRESHOLDS[name]) for name in fail_on if name in THRESHOLDS)
