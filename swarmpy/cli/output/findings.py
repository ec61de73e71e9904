"""Prints risks, warnings and notes."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable

from swarmpy.cli.output.messages import escape_controls, write
from swarmpy.cli.output.render import styled
from swarmpy.core.findings.finding import merged, sentence
from swarmpy.core.findings.policy import SEVERITY_NAMES, unsilenced
from swarmpy.pb.control_pb2 import DeployStackResponse
from swarmpy.pb.findings_pb2 import Finding


def show_finding(finding: Finding) -> None:
    """Print `severity: message; remedy [Code]` on stderr."""
    name = SEVERITY_NAMES.get(finding.severity, "warning")
    prefix = styled(f"{name}: ", sys.stderr, fg={"risk": "red", "warning": "yellow"}.get(name))
    code = f" [{finding.code}]" if finding.code else ""
    write(f"{escape_controls(sentence(finding) + code)}\n", sys.stderr, prefix=prefix)


class FindingPrinter:
    """Prints each finding of a command once, unless it is silenced or needs --verbose."""

    def __init__(self, *, verbose: bool = False) -> None:
        self.verbose = verbose
        self._seen: set[str] = set()
        self.silence: Collection[str] = ()
        self.shown: list[Finding] = []

    def __call__(self, finding: Finding) -> None:
        self.show([finding])

    def show(self, findings: Iterable[Finding]) -> None:
        for one in merged(unsilenced(findings, self.silence)):
            if (self.verbose or not one.verbose) and sentence(one) not in self._seen:
                self._seen.add(sentence(one))
                self.shown.append(one)
                show_finding(one)


def older_notes(response: DeployStackResponse) -> list[str]:
    """Return the notes of a leader that sends no findings."""
    ports = (f"ports of {x.service}: {y}" for x in response.forecasts for y in x.loopback_notes)
    return [] if response.has_findings else [*ports, *response.volume_notes, *response.bind_notes]
