"""Applies a user's choices to findings: the silenced codes, and the severity that is refused."""

from __future__ import annotations

from collections.abc import Collection, Iterable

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


def unsilenced(findings: Iterable[Finding], silence: Collection[str]) -> list[Finding]:
    """Return the findings without the warnings and notes whose codes are in `silence`."""
    return [one for one in findings if is_risk(one) or one.code not in silence]


def threshold(fail_on: str | None) -> FindingSeverity.ValueType:
    """Parse the value of --fail-on. Raises InvalidInput."""
    if fail_on is None:
        return FINDING_SEVERITY_UNSPECIFIED
    if fail_on not in {"risk", "warning"}:
        raise InvalidInput(f"invalid --fail-on {fail_on!r}: expected risk or warning")
    return FINDING_SEVERITY_RISK if fail_on == "risk" else FINDING_SEVERITY_WARNING


def at_least(findings: Iterable[Finding], severity: FindingSeverity.ValueType) -> list[Finding]:
    """Return the findings that reach a threshold, if one is set. Verbose ones never do."""
    return [one for one in findings if 0 < severity <= one.severity and not one.verbose]


def refuse(findings: Iterable[Finding], fail_on: FindingSeverity.ValueType) -> None:
    """Raise StateConflict, with the field `codes`, if a finding reaches the threshold."""
    if found := at_least(findings, fail_on):
        codes = list(dict.fromkeys(one.code for one in found if one.code))
        accept = (
            "deploy once without --fail-on"
            if any(is_risk(one) or not one.code for one in found)
            else "list the codes under x-swarmpy.silence"
        )
        raise StateConflict(
            f"nothing was deployed: --fail-on refuses {', '.join(codes) or found[0].message}",
            remedy=f"correct the file, or {accept}; swarmpy stack plan shows all findings",
            fields={"codes": " ".join(codes)},
        )
