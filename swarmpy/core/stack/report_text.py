"""The words in which the CLI and the dashboard show the report of a failed deployment."""

from typing import Final

from swarmpy.core.findings.finding import sentence
from swarmpy.pb.deployment_report_pb2 import (
    RUNNING_VERSION_BOTH,
    RUNNING_VERSION_LATER,
    RUNNING_VERSION_NEW,
    RUNNING_VERSION_PREVIOUS,
    DeploymentReport,
    WorkloadReport,
)
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_WARNING, Finding

HEADINGS: Final = ("SERVICE", "RUNS", "WHY")


def table_rows(report: DeploymentReport) -> list[tuple[str, str, str]]:
    """Return the cells under `HEADINGS`."""
    return [
        (row.name, _version(row, report.revision), row.reason.message + _code(row.reason))
        for row in report.workloads
    ]


def next_step(report: DeploymentReport) -> str:
    return sentence(report.next_step) + _code(report.next_step)


def _version(row: WorkloadReport, revision: int) -> str:
    new = f"new (revision {revision})"
    previous = "previous"
    if row.previous_revision:
        previous += f" (revision {row.previous_revision})"
    texts = {
        RUNNING_VERSION_PREVIOUS: previous,
        RUNNING_VERSION_NEW: new,
        RUNNING_VERSION_BOTH: f"{previous} and {new}",
        RUNNING_VERSION_LATER: "a later version",
    }
    if row.version not in texts:
        return "nothing"
    return texts[row.version] + (", not ready" if row.is_down else "")


def _code(finding: Finding) -> str:
    """A warning shows its code, as in any other output."""
    return f" [{finding.code}]" if finding.severity >= FINDING_SEVERITY_WARNING else ""
