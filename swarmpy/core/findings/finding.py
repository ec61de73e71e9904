"""Declares the kinds of findings, and renders, merges and compares their instances."""

from collections.abc import Iterable
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from typing import Final

from swarmpy.core.findings.risks import RISKS
from swarmpy.pb.findings_pb2 import (
    FINDING_SEVERITY_NOTE,
    FINDING_SEVERITY_RISK,
    FINDING_SEVERITY_WARNING,
    Finding,
    FindingSeverity,
)

KINDS: Final[dict[str, Kind]] = {}
"""The kinds of the catalogue's imported modules, by name."""
CAUSE: Final = "cause"
"""The fact that names the kind of a finding, if several kinds share the code of a risk."""


@dataclass(slots=True)
class Kind:
    """An entry of the catalogue. Calling it with objects and facts gives a finding.

    The sentences are format strings of the facts. They have `{objects}` for a list of names, or
    `{object}` if they can only be said of one, for example in a command. A keyword that ends
    in `_text` is part of the sentence but no fact, so it may be reworded or change over time.
    """

    severity: FindingSeverity.ValueType
    name: str
    message: str
    remedy: str = ""
    verbose: bool = False
    meaning: str = ""
    """For the manual, if the message says too little without its facts."""
    code: str = ""
    """By default, the name. A risk has that of its consequence."""
    asks: bool = False
    """Whether a person at a terminal has to confirm it, although it is no risk."""
    instead: str = ""
    """How to continue without this risk. A refusal offers it before --accept."""

    def __post_init__(self) -> None:
        self.code = self.code or self.name
        assert self.name not in KINDS, self.name
        assert (self.severity == FINDING_SEVERITY_RISK) == (self.code in RISKS), self.name
        KINDS[self.name] = self

    def __call__(self, /, *objects: str, **facts: object) -> Finding:
        texts = {key: str(value) for key, value in facts.items()}
        values = texts | dict.fromkeys(("object", "objects"), ", ".join(objects))
        if self.name != self.code:
            texts[CAUSE] = self.name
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


def kind_name(finding: Finding) -> str:
    """Return the name of a finding's kind: the cause of a risk that has one, or else the code."""
    if finding.code in RISKS:
        return finding.facts.get(CAUSE, finding.code)
    return finding.code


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


def labelled(finding: Finding) -> str:
    """Return the sentence of a finding, followed by its cause and its code."""
    words = [sentence(finding)]
    if kind_name(finding) != finding.code:
        words.append(f"(cause: {kind_name(finding)})")
    if finding.code:
        words.append(f"[{finding.code}]")
    return " ".join(words)


def _subject(finding: Finding) -> tuple[object, ...]:
    """Until 0.7, each cause was a code. An approval that it has stored gives the same result."""
    facts = dict(finding.facts)
    if finding.code in RISKS:
        facts.pop(CAUSE, None)
    return kind_name(finding) or finding.message, *sorted(facts.items())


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
        kind = KINDS[kind_name(finding)]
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
    joined = KINDS[kind_name(first)](*objects, **first.facts)
    joined.severity, joined.verbose, joined.place = first.severity, first.verbose, first.place
    return joined
