"""The `swarmpy` program: finds the command, and turns every error into one clear message."""

from __future__ import annotations

import importlib
import os
from typing import Annotated, Any

import typer

from swarmpy import __version__
from swarmpy.cli.kubectl import VERBS, Verbs
from swarmpy.cli.lazy import LazyGroup, load
from swarmpy.errors import SwarmPyError
from swarmpy.rpc import call_warnings

COMMANDS = {
    "init": "Start a swarm on this machine.",
    "join": "Add this machine to a swarm.",
    "start": "Start this machine's node and wait until it is ready; change its address.",
    "rejoin": "Restore this machine's node after its certificate has expired.",
    "leave": "Take this machine out of its swarm.",
    "unlock": "Open this machine's locked node.",
    "unlock-key": "Show the key that opens locked managers, or make a new one.",
    "backup": "Write the whole swarm to an encrypted file.",
    "restore": "Make a swarm again out of a backup.",
    "cluster": "The swarm itself: inspect, autolock, gossip's pace.",
    "dev": "Run a whole swarm on this machine, to try things.",
    "token": "The right to join: create, list, revoke.",
    "credential": "Credentials of accounts: list, revoke.",
    "node": "Machines: list, inspect, label, drain, promote.",
    "stack": "Stacks: deploy a manifest, list, remove.",
    "service": "Services: create, scale, update, roll back, logs.",
    "cronjob": "Cron jobs: create, list, run now, suspend, resume.",
    "task": "Tasks: inspect, logs, run a command inside.",
    "config": "Configs: files that services may read.",
    "secret": "Secrets: files that only their services may read.",
    "registry": "Registries: how nodes log in to them.",
    "network": "Networks that services attach to; the links between nodes.",
    "balancer": "Load balancers: one name for all tasks with certain labels.",
    "ingress": "Routes of HTTP requests: list, explain a URL, watch.",
    "volume": "Volumes: data that outlives tasks; where it is.",
    "rebalance": "Move tasks to where they had better run.",
    "why": "Say why a service or task is where it is, or nowhere.",
    "events": "Show what happened.",
    "audit": "Search the audit log: who changed what, and what was denied.",
    "ui": "Show the swarm in a browser.",
    "doctor": "Check this machine, and say how to mend it.",
    "swarm": "init, join, join-token and others again, where Docker has them.",
    "kubectl": "The verbs below, with the manners of kubectl: for an alias.",
    "version": "Print the version.",
}


SLIPS = frozenset({"kubctl", "kubect1"})
"""How documents that people copy from spell kubectl."""

SHORT = {"net": "network"}
"""Less to type."""


DOCKERS = {
    "join-token": "swarmpy swarm join-token worker|manager",
    "info": "swarmpy node ls, swarmpy cluster inspect, swarmpy doctor",
    "ps": "swarmpy task ls",
    "inspect": "swarmpy service inspect, or inspect of another noun",
    "stats": "swarmpy top pods -A",
    "login": "swarmpy registry login",
    "compose": "swarmpy stack deploy",
    "deploy": "swarmpy stack deploy",
    "job": "swarmpy service create --mode replicated-job",
    "lock": "swarmpy cluster update --autolock",
}
"""What Docker and others call a command -> what does it here."""


class Nouns(LazyGroup):
    """The top of the command tree. kubectl's verbs are understood here, too."""

    about = COMMANDS
    elsewhere = DOCKERS

    def known(self) -> list[str]:
        return [*COMMANDS, *VERBS]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name in SLIPS:
            typer.echo(f"{cmd_name} is read as kubectl", err=True)
            return super().get_command(ctx, "kubectl")
        if cmd_name in VERBS and cmd_name not in COMMANDS:
            return load(Verbs.packages, cmd_name)
        return super().get_command(ctx, SHORT.get(cmd_name, cmd_name))

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        super().format_commands(ctx, formatter)
        with formatter.section("As kubectl does"):
            formatter.write_dl([(name, VERBS[name]) for name in VERBS if name not in COMMANDS])

    def invoke(self, ctx: Any) -> Any:
        """Run the command; an error becomes a message and its exit code, never a traceback."""
        try:
            with call_warnings.handled_by(_warn):
                return super().invoke(ctx)
        except SwarmPyError as error:
            if os.environ.get("SWARMPY_DEBUG"):
                raise
            render = importlib.import_module("swarmpy.cli.output.render")
            render.fail(error.message, error.remedy)
            raise typer.Exit(error.exit_code) from error
        except KeyboardInterrupt:
            raise typer.Exit(130) from None


def _warn(text: str) -> None:
    typer.echo(f"warning: {text}", err=True)


app = typer.Typer(
    name="swarmpy",
    cls=Nouns,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _say_version(wanted: bool) -> None:
    if wanted:
        typer.echo(__version__)
        raise typer.Exit


@app.callback()
def top(
    version: Annotated[
        bool,
        typer.Option(
            "--version", callback=_say_version, is_eager=True, help="Print the version and exit."
        ),
    ] = False,
) -> None:
    """Run containers on many hosts as if they were one.

    SWARMPY_HOST names the swarm (unix:///path or host:port), SWARMPY_IDENTITY the file
    with a certificate for it. Exit codes: 0 done, 1 error, 2 usage, 3 cannot be placed,
    4 unhealthy or rolled back, 5 timeout, 6 conflict.
    """


def main() -> None:
    """Run the program."""
    app()
