"""`swarmpy stack env`: lists, stores, removes and applies the variables of a stack."""

import os
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import AcceptOption, ListFlags, WaitFlags, YesOption, with_flags
from swarmpy.cli.flags.stack import (
    FailOnOption,
    NameArgument,
    ReasonOption,
    stack_or_project,
)
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.table import Columns
from swarmpy.errors import InvalidInput
from swarmpy.manifest.dotenv import load_dotenv
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.sops import read_env_text
from swarmpy.manifest.text_file import from_system, name_of, require_unicode
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.stack_variables_pb2 import UpdateStackVariablesResponse

env = group_app("Manage the variables that a stack stores for its deployments.")
app = group_app("")
app.add_typer(env, name="env")


@env.command("ls")
@with_flags
def ls(
    stack: NameArgument = None,
    show_values: Annotated[
        bool, typer.Option("--show-values", help="Also print the values that are readable.")
    ] = False,
    *,
    flags: ListFlags,
) -> None:
    """List the stored variables by name."""
    stack = stack_or_project(stack)
    with SyncClient.connect() as client:
        variables = client.stack_variables(stack)
        values = client.read_stack_variables(stack) if show_values else {}
    rows: list[dict[str, Any]] = [
        {"name": x.name, "readable": x.readable, "applied": not x.is_unapplied} for x in variables
    ]
    columns: Columns[dict[str, Any]] = {
        "NAME": lambda row: row["name"],
        "USED BY": lambda row: "all deployments" if row["readable"] else "commits only",
        "STATE": lambda row: "" if row["applied"] else "another value runs",
    }
    if show_values:
        rows = [{**row, "value": values.get(row["name"])} for row in rows]
        columns = {**columns, "VALUE": lambda row: row["value"] or ""}
    render.listing(rows, columns, lambda row: row["name"], flags, dict)


@env.command("set")
def set_variables(
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[STACK] [NAME=VALUE...]",
            help="Default stack: the project in the current directory.",
        ),
    ] = None,
    env_files: Annotated[
        list[Path] | None,
        typer.Option(
            "--env-file",
            metavar="FILE",
            help="Store the variables of this file, or - for stdin. Can be repeated.",
        ),
    ] = None,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Store variables for the next deployments, and keep the other stored ones.

    The stack need not exist yet. Anyone who may read its secrets can read these values. In a
    terminal, it asks before it replaces a value.
    """
    assignments = list(words or ())
    has_stack = bool(assignments) and "=" not in assignments[0]
    stack = assignments.pop(0) if has_stack else None
    values = _read_env_files(env_files or [])
    for number, assignment in enumerate(assignments, 1):
        name, equals, value = from_system(assignment).partition("=")
        if not equals:  # it is not quoted, because it may be a part of a password
            raise InvalidInput(
                f"assignment {number} has no '='", remedy="write NAME=VALUE, and quote any spaces"
            )
        values[name] = value
    if not values:
        raise InvalidInput("no variable was given", remedy="add NAME=VALUE or --env-file FILE")
    stack = stack_or_project(stack)
    guard = Guard(stack, yes=yes, accept=accept)
    with SyncClient.connect() as client:
        response = guard.run(partial(client.update_stack_variables, stack, values))
    _report(stack, sorted(values), response)


@env.command("rm")
def rm(
    stack: Annotated[str, typer.Argument(metavar="STACK")],
    names: Annotated[list[str], typer.Argument(metavar="NAME...")],
    yes: YesOption = False,
) -> None:
    """Remove stored variables. Running services keep their values until the next deployment."""
    guard = Guard(stack, yes=yes)
    with SyncClient.connect() as client:
        response = guard.run(partial(client.update_stack_variables, stack, remove=names))
    _report(stack, names, response)


def _read_env_files(paths: list[Path]) -> dict[str, str]:
    """Substitute references now. An unset one is an error, so that no truncated value is stored."""
    shell = {name: from_system(value) for name, value in os.environ.items()}
    problems = Problems(is_strict=True)
    budget = ExpansionBudget()
    values: dict[str, str] = {}
    for path in paths:
        text = read_env_text(path)
        load_dotenv(text, name_of(path), values, shell, problems=problems, budget=budget)
        for name, value in values.items():
            require_unicode(value, f"{name_of(path)}: {name}")
    try:
        problems.raise_if_any()
    except InvalidInput as error:
        error.remedy = "nothing was stored; put a value with a literal $ in single quotes"
        raise
    FindingPrinter().show(problems.findings)
    return values


def _report(stack: str, names: list[str], response: UpdateStackVariablesResponse) -> None:
    for name in names:
        render.echo(name)
    if response.created_stack:
        render.note(f"created stack {stack}, which has no services yet")
        render.note("the change takes effect with its first deployment")
    elif response.follows_git:
        render.note(f"to apply the change now: swarmpy stack follow {stack} --now")
    else:
        render.note(f"to apply the change to running services: swarmpy stack env apply {stack}")


@env.command("apply")
@with_flags
def apply(
    stack: NameArgument = None,
    reason: ReasonOption = "",
    *,
    fail_on: FailOnOption = None,
    accept: AcceptOption = None,
    yes: YesOption = False,
    flags: WaitFlags,
) -> None:
    """Apply the stored variables to the stack that runs, and change nothing else.

    It needs no checkout, and builds nothing. Files, and variables that came from a shell or an env
    file, keep their deployed values. The command then waits for the services to converge.
    """
    from swarmpy.cli.variable_deployment import apply_variables  # noqa: PLC0415  slow to import
    from swarmpy.core.findings.catalogue import accepted_codes  # noqa: PLC0415

    stack = stack_or_project(stack)
    request = DeployStackRequest(reason=reason, accept=accepted_codes(accept or ()))
    apply_variables(stack, request, fail_on, Guard(stack, yes=yes), flags)
