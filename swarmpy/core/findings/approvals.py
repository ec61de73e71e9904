"""Decides which findings hold a Git commit, and which of them a user has approved."""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple

from swarmpy.core.findings.finding import identities, is_risk
from swarmpy.core.findings.policy import is_refused
from swarmpy.pb.findings_pb2 import Finding

HOLDING_WARNINGS: Final = frozenset(
    {
        "UnsetVariable",
        "UnreplacedVariable",
        "EmptySecret",
        "EmptySecretKey",
        "DeletedTag",
        "DeletedAtOnce",
    }
)


def holds(finding: Finding, fail_on: Collection[str] = ()) -> bool:
    """`fail_on` is the stack's setting."""
    return is_risk(finding) or is_refused(finding, {*HOLDING_WARNINGS, *fail_on})


def stored_sentence(finding: Finding) -> str:
    """Return the form in which 0.4 stores an approval. It has no position in a file."""
    return "; ".join(filter(None, (finding.message, finding.remedy)))


class Approval(NamedTuple):
    """A stored list of findings. One that 0.4 wrote has only the sentences."""

    findings: Sequence[Finding]
    sentences: Sequence[str]


def unapproved(
    findings: Iterable[Finding],
    approvals: Sequence[Approval],
    holds: Callable[[Finding], bool] = holds,
) -> list[Finding]:
    """Return the findings that hold a commit despite these approvals."""
    known = identities(one for approval in approvals for one in approval.findings)
    old = [text for one in approvals if not one.findings for text in one.sentences]
    return [
        one
        for one in filter(holds, findings)
        if not (identities([one]) <= known or _is_among(one, old))
    ]


def _is_among(finding: Finding, sentences: Sequence[str]) -> bool:
    if finding.code == "UnsetVariable":  # 0.4 has one sentence for each key that uses it
        return all(f"variable {x} is not set" in "\n".join(sentences) for x in finding.objects)
    return stored_sentence(finding) in sentences
