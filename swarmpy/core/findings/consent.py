"""The rule for every change: one that has a risk is refused, unless its request accepts that risk.

The leader applies it to its own findings as it commits. A client applies it to what it finds in
the project, and to a dry run.
"""

import shlex
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from swarmpy.core.findings.catalogue import all_kinds
from swarmpy.core.findings.file_entries import entries_for, entry_text
from swarmpy.core.findings.finding import demoted, is_risk, kind_name, labelled, merged
from swarmpy.core.findings.policy import is_refused
from swarmpy.errors import StateConflict
from swarmpy.pb.control_pb2 import (
    DeleteObjectsRequest,
    DeployStackRequest,
    RollbackServiceRequest,
    ScaleServiceRequest,
    WriteKubernetesObjectsRequest,
)
from swarmpy.pb.findings_pb2 import Finding

LISTED_MAX: Final = 8
"""How many findings, and how many objects of one code, a refusal names."""
_STOP_A_ROLLBACK: Final = frozenset({
    "ConcurrentWriters", "DataDirectoryChanged", "InitialPasswordChanged", "MajorVersionChanged",
    "MountMoved", "OldVersionOnChangedData", "PortExposed", "RouteExposed", "StartsEmpty",
})  # fmt: skip
_STOP_KUBERNETES: Final = frozenset({"LeftoversGetMember"})
_ADDED_BY_A_RELEASE: Final = frozenset(
    {"AnonymousDataLeft", "ExternalVolumeMissing", "PolicyRemoved"}
)


def in_request(finding: Finding, request: Any) -> Finding:
    """Return a finding as it counts in a request. What must not block that is only a warning."""
    return demoted(finding, unless=not is_risk(finding) or _can_block(finding, request))


def _can_block(risk: Finding, request: Any) -> bool:
    # Stops, restores, failovers and recoveries have no such field.
    if not hasattr(request, "accept"):
        return False
    if isinstance(request, ScaleServiceRequest):
        return request.replicas > 0
    # Kubernetes' rules apply to its objects, but not to the values of a Compose stack.
    if isinstance(request, WriteKubernetesObjectsRequest | DeleteObjectsRequest):
        return kind_name(risk) in _STOP_KUBERNETES or risk.code == "ValueLost"
    is_stack_rollback = isinstance(request, DeployStackRequest) and request.revision > 0
    if is_stack_rollback or isinstance(request, RollbackServiceRequest):
        is_harmful = risk.code in _STOP_A_ROLLBACK and not _only_undoes_an_addition(risk)
        return is_harmful or kind_name(risk) == "OldValueReturns"
    return True


def _only_undoes_an_addition(risk: Finding) -> bool:
    is_unmounted = kind_name(risk) == "StartsEmpty" and not risk.facts.get("source")
    return is_unmounted or kind_name(risk) in _ADDED_BY_A_RELEASE


@dataclass(frozen=True, slots=True)
class Consent:
    """What one request accepts, and what it refuses besides risks."""

    accept: Collection[str] = ()
    """Each is CODE or CODE:OBJECT."""
    stack: str = ""
    """The deployed stack. Its objects can be named without its prefix."""
    entries: Sequence[Finding] | None = None
    """Those of `x-swarmpy.accept` that count. None if the request has no file."""
    fail_on: Collection[str] = ()
    used_entries: Sequence[Finding] = ()
    """Those of the running revision. Another version of the file cannot use them again."""

    def unaccepted(self, findings: Iterable[Finding]) -> list[Finding]:
        return [one for one in findings if not self._accepts(one)]

    def refused(self, findings: Iterable[Finding]) -> list[Finding]:
        """Return the findings that stop the request."""
        return self.unaccepted(x for x in findings if is_risk(x) or is_refused(x, self.fail_on))

    def require(self, findings: Iterable[Finding]) -> None:
        """Raise the `refusal`, if any of the findings stops the request."""
        if found := self.refused(findings):
            raise self.refusal(found)

    def refusal(self, findings: Sequence[Finding], *, are_printed: bool = False) -> StateConflict:
        """Return the error for refused findings.

        Its field `codes` has their codes, and `accept` has a line for each item that accepts them.
        """
        findings = merged(findings)
        codes = list(dict.fromkeys(one.code for one in findings if one.code))
        message = f"nothing was changed, because {_reason(findings)}"
        if not are_printed:
            message += ":" + "".join(f"\n- {labelled(one)}" for one in findings[:LISTED_MAX])
        fields = {"codes": " ".join(codes), "accept": "\n".join(items_for(findings))}
        return StateConflict(message, remedy=self.way_through(findings), fields=fields)

    def way_through(self, findings: Sequence[Finding]) -> str:
        """Return the ways to continue despite these findings, one on each line."""
        findings = merged(findings)
        kinds = (all_kinds().get(kind_name(one)) for one in findings if is_risk(one))
        steps = list(dict.fromkeys(kind.instead for kind in kinds if kind and kind.instead))
        flags = [f"--accept {shlex.quote(item)}" for item in items_for(findings)]
        if not all(one.code for one in findings):  # such as a webhook's warning
            flags.append("--fail-on risk")
        steps.append(f"if this is intended, add {' '.join(flags)}")
        entries = [entry for one in findings for entry in entries_for(one, self.stack)]
        if any(entry in self.used_entries for entry in entries):
            steps.append("an entry of x-swarmpy.accept counts only in the version that adds it")
        elif (
            self.entries is not None and all(map(is_risk, findings)) and len(entries) <= LISTED_MAX
        ):
            listed = ", ".join(map(entry_text, entries))
            steps.append(f"or put this under the file's x-swarmpy: accept: [{listed}]")
        return "\n".join(steps)

    def _accepts(self, finding: Finding) -> bool:
        if finding.code in self.accept:
            return True
        entries = zip(finding.objects, entries_for(finding, self.stack), strict=True)
        return bool(finding.objects) and all(
            f"{finding.code}:{name}" in self.accept
            or f"{finding.code}:{entry.objects[0]}" in self.accept
            or entry in (self.entries or ())
            for name, entry in entries
        )


def items_for(findings: Iterable[Finding]) -> list[str]:
    """Return the values of --accept that accept these findings."""
    objects: dict[str, dict[str, None]] = {}
    for one in findings:
        if one.code:
            objects.setdefault(one.code, {}).update(dict.fromkeys(one.objects or [""]))
    items = []
    for code, names in objects.items():
        if "" in names or len(names) > LISTED_MAX:
            items.append(code)
        else:
            items += (f"{code}:{name}" for name in names)
    return items


def _reason(findings: Sequence[Finding]) -> str:
    risks = list(dict.fromkeys(one.code for one in findings if is_risk(one)))
    others = dict.fromkeys(one.code or "a warning" for one in findings if not is_risk(one))
    reasons = []
    if risks:
        subject = "the risk {} is" if len(risks) == 1 else "the risks {} are"
        reasons.append(f"{subject.format(', '.join(risks))} not accepted")
    if others:
        reasons.append(f"fail_on refuses {', '.join(others)}")
    return ", and ".join(reasons)
