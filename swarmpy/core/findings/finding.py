"""Declares the kinds of findings, and renders, merges and compares their instances."""

from collections.abc import Iterable
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from typing import Final

from swarmpy.pb.findings_pb2 import (
    FINDING_SEVERITY_NOTE,
    FINDING_SEVERITY_RISK,
    FINDING_SEVERITY_WARNING,
    Finding,
    FindingSeverity,
)

KINDS: Final[dict[str, Kind]] = {}
"""The kinds of the catalogue's imported modules, by code."""


@dataclass(slots=True)
class Kind:
    """An entry of the catalogue. Calling it with objects and facts gives a finding.

    The sentences are format strings of the facts. They have `{objects}` for a list of names, or
    `{object}` if they can only be said of one, for example in a command. A keyword that ends
    in `_text` is part of the sentence but no fact, so it may be reworded or change over time.
    """

    severity: FindingSeverity.ValueType
    code: str
    message: str
    remedy: str = ""
    verbose: bool = False
    meaning: str = ""
    """For the manual, if the message says too little without its facts."""

    def __post_init__(self) -> None:
        assert self.code not in KINDS, self.code
        KINDS[self.code] = self

    def __call__(self, /, *objects: str, **facts: object) -> Finding:
        texts = {key: str(value) for key, value in facts.items()}
        values = texts | dict.fromkeys(("object", "objects"), ", ".join(objects))
        return Finding(
            code=self.code,
            severity=self.severity,
            objects=objects,
            facts={key: text for key, text in texts.items() if not key.endswith("_text")},
            message=self.message.format_map(values),
            remedy=self.remedy.format_map(values),
            verbose=self.verbose,
        )


risk = partial(Kind, FINDING_SEVERITY_RISK)
warning = partial(Kind, FINDING_SEVERITY_WARNING)
note = partial(Kind, FINDING_SEVERITY_NOTE)


def uncoded(text: str) -> Finding:
    """Return the finding for a sentence that has no code, such as one from a webhook."""
    return Finding(severity=FINDING_SEVERITY_WARNING, message=text)


def is_risk(finding: Finding) -> bool:
    return finding.severity == FINDING_SEVERITY_RISK


def demoted(finding: Finding, *, unless: bool) -> Finding:
    """Make a risk a warning, or a note verbose, for example if its condition is not new."""
    if unless:
        return finding
    lower = deepcopy(finding)
    lower.severity = min(finding.severity, FINDING_SEVERITY_WARNING)
    lower.verbose |= finding.severity == FINDING_SEVERITY_NOTE
    return lower


def sentence(finding: Finding) -> str:
    text = "; ".join(filter(None, (finding.message, finding.remedy)))
    return f"{finding.place} {text}" if finding.place else text


def _subject(finding: Finding) -> tuple[object, ...]:
    return finding.code or finding.message, *sorted(finding.facts.items())


def identities(findings: Iterable[Finding]) -> set[tuple[object, ...]]:
    """Return one key for each object of each finding. It depends on no wording and no place."""
    return {(name, *_subject(one)) for one in findings for name in one.objects or [""]}


def merged(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings, most severe first. Those that differ only in objects become one."""
    groups: dict[tuple[object, ...], list[Finding]] = {}
    for one in findings:
        own = () if _is_listable(one) else (one.message, *one.objects)
        key = (*_subject(one), one.severity, one.verbose, *own)
        groups.setdefault(key, []).append(one)
    return sorted(map(_joined, groups.values()), key=lambda one: -one.severity)


def _is_listable(finding: Finding) -> bool:
    """Return whether this catalogue can render it for more objects. Its sender's may differ."""
    try:
        kind = KINDS[finding.code]
        again = kind(*finding.objects, **finding.facts)
    except KeyError:
        return False
    is_same = (again.message, again.remedy) == (finding.message, finding.remedy)
    return is_same and "{object}" not in kind.message + kind.remedy


def _joined(group: list[Finding]) -> Finding:
    first = group[0]
    objects = list(dict.fromkeys(name for one in group for name in one.objects))
    if objects == first.objects:
        return first
    joined = KINDS[first.code](*objects, **first.facts)
    joined.severity, joined.verbose, joined.place = first.severity, first.verbose, first.place
    return joined
