"""Prints risks, warnings and notes."""

import sys
from collections.abc import Collection, Iterable, Sequence
from copy import deepcopy
from typing import Self

from swarmpy.cli.output.messages import escape_controls, write
from swarmpy.cli.output.render import styled
from swarmpy.core.findings.catalogue import needs_confirmation
from swarmpy.core.findings.finding import labelled, merged, sentence
from swarmpy.core.findings.policy import SEVERITY_NAMES, unsilenced
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE, Finding

NAMES_MAX = 5
"""How many objects a list in a note names without --verbose."""


def show_finding(finding: Finding) -> None:
    """Print `severity: message; remedy [Code]` on stderr."""
    name = SEVERITY_NAMES.get(finding.severity, "warning")
    prefix = styled(f"{name}: ", sys.stderr, fg={"risk": "red", "warning": "yellow"}.get(name))
    write(f"{escape_controls(labelled(finding))}\n", sys.stderr, prefix=prefix)


class FindingPrinter:
    """Prints each finding of a command once, unless it is silenced or needs --verbose.

    Without --verbose, the notes of a code share one line. A call prints a risk or warning at once,
    but a note waits for `flush`, `show` or the end of the `with` block.
    """

    def __init__(self, *, verbose: bool = False) -> None:
        self.verbose = verbose
        self.silence: Collection[str] = ()
        self.findings: list[Finding] = []
        """All that are not silenced, including those that need --verbose."""
        self._seen: set[str] = set()
        self._notes: list[Finding] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.flush()

    def __call__(self, finding: Finding) -> None:
        self._add([finding])

    def show(self, findings: Iterable[Finding]) -> None:
        """Print these findings, and the notes that are waiting."""
        self._add(findings)
        self.flush()

    def has_printed(self, finding: Finding) -> bool:
        """Return whether a finding of this kind has been printed, or waits for `flush`."""
        printed = (one for one in self.findings if self.verbose or not one.verbose)
        return any(one.code == finding.code for one in printed)

    def flush(self) -> None:
        """Print the notes that are waiting."""
        notes, self._notes = merged(self._notes), []
        for one in notes if self.verbose else summarize(notes):
            show_finding(one)

    def _add(self, findings: Iterable[Finding]) -> None:
        for one in merged(unsilenced(findings, self.silence)):
            self.findings.append(one)
            is_hidden = one.verbose and not self.verbose
            if is_hidden or sentence(one) in self._seen:
                continue
            self._seen.add(sentence(one))
            # A person who confirms a deletion has to see all of its objects.
            if one.severity == FINDING_SEVERITY_NOTE and not needs_confirmation(one):
                self._notes.append(one)
            else:
                show_finding(one)


def summarize(notes: Iterable[Finding]) -> list[Finding]:
    """Return the first note of each code, extended by the objects of the others."""
    groups: dict[tuple[str, str], list[Finding]] = {}
    for one in notes:
        # A note about added files must not stand for one about deleted files.
        groups.setdefault((one.code, one.facts.get("action", "")), []).append(one)
    return [_summary(first, others) for first, *others in groups.values()]


def _summary(first: Finding, others: Sequence[Finding]) -> Finding:
    summary = deepcopy(first)
    summary.message = first.message.replace(", ".join(first.objects), _short_list(first.objects))
    if others:
        count = "1 similar note" if len(others) == 1 else f"{len(others)} similar notes"
        objects = list(dict.fromkeys(name for one in others for name in one.objects))
        about = f" for {_short_list(objects)}" if objects else ""
        summary.message += f" (and {count}{about})"
    return summary


def _short_list(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return ", ".join(names[:NAMES_MAX]) + more
