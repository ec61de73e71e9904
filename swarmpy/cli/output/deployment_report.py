"""Prints what a stack runs after a failed deployment, and the next step."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.output.messages import escape_controls, message_of
from swarmpy.cli.output.table import align_rows
from swarmpy.core.findings.catalogue import fallback
from swarmpy.core.stack.report_text import HEADINGS, next_step, table_rows
from swarmpy.errors import CannotBePlaced, SwarmPyError, Unhealthy
from swarmpy.pb.control_pb2 import DeployStackResponse
from swarmpy.pb.deployment_report_pb2 import DeploymentReport
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.rpc import call_warnings


def report_lines(report: DeploymentReport) -> list[str]:
    lines: list[str] = []
    if report.workloads:
        lines, _ = align_rows([HEADINGS, *table_rows(report)])
    if report.not_restored:
        lines.append(escape_controls(f"still as deployed: {report.not_restored}"))
    return [*lines, "", escape_controls(f"next step: {next_step(report)}")]


@contextmanager
def ending_with_report(client: SyncClient, deployment: DeployStackResponse) -> Iterator[None]:
    """If the deployment fails in the block, print the error with the report as its hint, and exit.

    The error is raised as it is if there is no report.
    """
    held: list[Finding] = []
    try:
        with call_warnings.reported_to(held.append):
            yield
    except (Unhealthy, CannotBePlaced) as error:
        report = _report_of(client, deployment)
        if report is None:
            raise
        _show(one for one in held if not _is_replaced(one, report))
        held.clear()
        render.fail(message_of(error), "")
        for line in ("", *report_lines(report)):
            render.note(line)
        raise typer.Exit(error.exit_code) from error
    finally:
        _show(held)


def _is_replaced(warning: Finding, report: DeploymentReport) -> bool:
    """Return whether the report says the same. It also decides whether to name a restore."""
    if warning.code == fallback.RESTORE_POINT_AVAILABLE.code:
        return True
    reasons = (row.reason for row in report.workloads)
    return any((one.code, one.objects) == (warning.code, warning.objects) for one in reasons)


def _show(warnings: Iterable[Finding]) -> None:
    for warning in warnings:
        call_warnings.warn(warning)


def _report_of(client: SyncClient, deployment: DeployStackResponse) -> DeploymentReport | None:
    with suppress(SwarmPyError):  # the deployment's own error matters more
        report = client.deployment_report(deployment.stack.name)
        if report is not None and report.revision == deployment.revision:
            return report
    return None
