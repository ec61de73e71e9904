"""Prints the plan of a deployment, and sets the exit code.

`plan` and `diff` exit with 0 if nothing would change, 2 if something would change, and 1 on any
error, so that scripts can distinguish the three.
"""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager

import typer

from swarmpy.cli.flags.base import (
    Format,
)
from swarmpy.cli.flags.stack import (
    DeployFlags,
)
from swarmpy.cli.output import render
from swarmpy.cli.output.changes import plain_change, show_changes
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.serialize import plain
from swarmpy.core.findings.finding import merged
from swarmpy.errors import (
    SwarmPyError,
)
from swarmpy.pb.control_pb2 import DeployStackResponse, TaskForecast

CHANGES_EXIT_CODE = 2
"""Exit code of a plan that would change something."""


def show_plan(
    response: DeployStackResponse, flags: DeployFlags, printer: FindingPrinter, output: Format
) -> None:
    if output is not Format.TABLE:
        changes = [one for one in response.changes if one.action != "unchanged"]
        findings = printer.findings
        if not (changes or flags.verbose):  # a plan without changes repeats no note
            findings = [one for one in findings if not one.verbose]
        document = {
            "stack": response.stack.name,
            "index": str(response.index),  # too large for the numbers of jq and JavaScript
            "changes": [plain_change(one, show_values=flags.show_values) for one in changes],
            "forecasts": list(map(plain, response.forecasts)),
            "findings": list(map(plain, merged(findings))),
        }
        render.dump(document, output)
        raise typer.Exit(CHANGES_EXIT_CODE if changes else 0)
    differs = show_changes(response.changes, show_values=flags.show_values)
    for forecast in response.forecasts:
        render.echo(f"tasks of {forecast.service}: {_format_forecast(forecast)}")
    if differs:
        selection = (word for one in flags.services or () for word in ("--service", one))
        options = shlex.join((*selection, "--check-index", str(response.index)))
        render.echo(
            f"index {response.index}: to deploy only if nobody has changed the stack since, "
            f"use stack deploy {options}"
        )
    finish_plan(differs=differs)


@contextmanager
def exit_1_on_error() -> Iterator[None]:
    """Exit with 1 on every error, because exit code 2 means "changes" for these commands."""
    try:
        yield
    except SwarmPyError as error:
        render.fail(error.message, error.remedy)
        raise typer.Exit(1) from error


def _format_forecast(forecast: TaskForecast) -> str:
    """Return "2 replaced, 1 started (node1 2, node2 1)", and why other tasks would be pending."""
    counts = (
        ("replaced", forecast.replaced),
        ("started", forecast.started),
        ("stopped", forecast.stopped),
    )
    summary_text = ", ".join(f"{count} {what}" for what, count in counts if count)
    nodes = ", ".join(f"{name} {count}" for name, count in sorted(forecast.nodes.items()))
    waiting = forecast.replaced + forecast.started - sum(forecast.nodes.values())
    return (
        summary_text
        + (f" ({nodes})" if nodes else "")
        + (f"; {waiting} pending: {forecast.reason}" if waiting else "")
    )


def finish_plan(*, differs: bool) -> None:
    if differs:
        raise typer.Exit(CHANGES_EXIT_CODE)
    render.echo("nothing would change")
