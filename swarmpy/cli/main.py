"""Entry point of the `swarmpy` CLI: dispatches to a command and turns errors into exit codes."""

import atexit
import codecs
import gc
import importlib
import io
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Annotated, Any

import typer

from swarmpy import __version__
from swarmpy.cli.context_flag import check_host_command, use_context
from swarmpy.cli.kubectl import VERB_GROUPS, VERBS, KubectlGroup, with_flags_after_verb
from swarmpy.cli.lazy import LazyGroup, load_command
from swarmpy.cli.output.messages import escaped_lines, message_of, write
from swarmpy.errors import SwarmPyError

COMMANDS = {
    "machine": "Set up, upgrade and remove hosts over SSH.",
    "context": "Manage connections to swarms.",
    "login": "Log in to a swarm with single sign-on.",
    "init": "Initialize a swarm.",
    "join": "Join a swarm as a worker or manager.",
    "start": "Start the local node, optionally at a new address.",
    "stop": "Stop the local node's daemon.",
    "restart": "Restart the local node's daemon without touching its tasks.",
    "status": "Show the state of the local node and the problems of the swarm.",
    "rejoin": "Restore the local node after its certificate has expired.",
    "leave": "Leave the swarm.",
    "daemon": "Show the local daemon's log and settings.",
    "upgrade": "Upgrade SwarmPy on this host, and go back if that fails.",
    "uninstall": "Remove SwarmPy from this host.",
    "unlock": "Unlock the local node.",
    "unlock-key": "Display or rotate the unlock key.",
    "backup": "Back up the swarm to an encrypted file.",
    "restore": "Restore a swarm from a backup.",
    "cluster": "Manage swarm settings.",
    "dev": "Run a development swarm on this host.",
    "token": "Manage join tokens.",
    "user": "Manage the members of namespaces, and accept an invitation.",
    "sso": "Set up single sign-on with OpenID Connect.",
    "credential": "Manage account credentials.",
    "kubeconfig": "Write a kubeconfig for kubectl and helm.",
    "docker-context": "Create a context for the docker CLI.",
    "node": "Manage nodes.",
    "stack": "Deploy a Compose file, read its logs and roll it back.",
    "import": "Write Compose files for the stacks of a Docker Swarm.",
    "service": "Manage services.",
    "cronjob": "Manage cron jobs: Compose services with x-cron.",
    "task": "Inspect tasks, fetch their logs and run commands in them.",
    "config": "Manage configs.",
    "secret": "Manage secrets.",
    "image": "Push images to the swarm without a registry.",
    "registry": "Manage registry credentials.",
    "network": "Manage networks and check connectivity between nodes.",
    "balancer": "Manage load balancers.",
    "ingress": "Inspect HTTP routes and configure ACME.",
    "volume": "Manage volumes.",
    "repository": "Manage the restic repositories that backups are stored in.",
    "system": "Show and free the disk space of nodes.",
    "rebalance": "Redistribute tasks across nodes.",
    "why": "Explain the scheduling of a service or task.",
    "events": "List events.",
    "notify": "Send the swarm's problems to mail, chat or a webhook.",
    "audit": "Search the audit log.",
    "ui": "Open the web dashboard.",
    "dashboard": "Serve the web dashboard to a team.",
    "doctor": "Check this host for problems and suggest fixes.",
    "swarm": "Manage the swarm with the command names of docker swarm.",
    "kubectl": "Run a kubectl command: get, apply, exec, cp, ... The word is optional.",
    "version": "Show the version.",
}

FIRST_STEPS = {
    "machine init": "Install SwarmPy on a host over SSH, and create a swarm.",
    "stack deploy": "Deploy the Compose file in the current directory.",
    "status": COMMANDS["status"],
}
"""What `--help` lists first, in the order of the tutorial."""

HELP_GROUPS = {
    "Applications": "stack service cronjob volume secret ingress registry ui",
    "Find a problem": "why events doctor notify",
    "Hosts": "machine context node init join upgrade",
    "Backups": "repository restore",
    "Teams and Kubernetes": "user kubectl",
}
"""The other commands that `--help` lists."""

KUBECTL_MISSPELLINGS = frozenset({"kubctl", "kubect1"})
"""Misspellings of kubectl that occur in documents that users copy commands from."""

ALIASES = {"net": "network"}
"""Short name -> command."""


DOCKER_EQUIVALENTS = {
    "join-token": "swarmpy swarm join-token worker|manager",
    "info": "swarmpy node ls, swarmpy cluster inspect, swarmpy doctor, swarmpy status",
    "ps": "swarmpy task ls",
    "inspect": "swarmpy service inspect, swarmpy node inspect, swarmpy task inspect, ...",
    "stats": "swarmpy top pods -A",
    "compose": "swarmpy stack deploy",
    "deploy": "swarmpy stack deploy",
    "job": "swarmpy service create --mode replicated-job",
    "lock": "swarmpy cluster update --autolock",
}
"""A command of Docker or another tool -> the equivalent swarmpy command."""


def _show_finding(finding: object) -> None:
    importlib.import_module("swarmpy.cli.output.findings").FindingPrinter().show([finding])


@contextmanager
def _ungrouped() -> Iterator[None]:
    """Raise the first error of a task group, unless one of them is a bug."""
    try:
        yield
    except ExceptionGroup as group:
        if group.split(SwarmPyError)[1] is not None:
            raise
        first: Exception = group
        while isinstance(first, ExceptionGroup):
            first = first.exceptions[0]
        raise first from None


class RootGroup(LazyGroup):
    """The root command group. It also accepts the kubectl commands."""

    summaries = COMMANDS
    equivalents = DOCKER_EQUIVALENTS

    def known(self) -> list[str]:
        return [*COMMANDS, *VERBS]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name in KUBECTL_MISSPELLINGS:
            write(f"interpreting {cmd_name} as kubectl\n", sys.stderr)
            return super().get_command(ctx, "kubectl")
        if cmd_name in VERBS and cmd_name not in COMMANDS:
            return load_command(KubectlGroup.packages, cmd_name)
        return super().get_command(ctx, ALIASES.get(cmd_name, cmd_name))

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if not ctx.resilient_parsing:
            check_host_command(args, ctx.params.get("context"))
        if args[0] in VERB_GROUPS:
            args = with_flags_after_verb(args)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        with formatter.section("Start here"):
            formatter.write_dl(list(FIRST_STEPS.items()))
        for title, names in HELP_GROUPS.items():
            with formatter.section(title):
                formatter.write_dl([(name, COMMANDS[name]) for name in names.split()])
        formatter.write_paragraph()
        formatter.write_text("For the other commands: swarmpy --help-all")

    def invoke(self, ctx: Any) -> Any:
        """Run the command. Report a SwarmPyError as a message and exit code, not a traceback."""
        from swarmpy.rpc import call_warnings  # noqa: PLC0415  --help does not load protobuf

        try:
            with call_warnings.reported_to(_show_finding), _ungrouped():
                return super().invoke(ctx)
        except SwarmPyError as error:
            if os.environ.get("SWARMPY_DEBUG"):
                raise
            render = importlib.import_module("swarmpy.cli.output.render")
            render.fail(message_of(error), error.remedy)
            raise typer.Exit(error.exit_code) from error
        except typer.TyperException as error:
            error.message = "\n".join(escaped_lines(message_of(error)))
            raise
        except KeyboardInterrupt:
            raise typer.Exit(130) from None


app = typer.Typer(
    name="swarmpy",
    cls=RootGroup,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _print_version(requested: bool) -> None:
    if requested:
        write(f"{__version__}\n", sys.stdout)
        raise typer.Exit


def _print_all_commands(ctx: typer.Context, requested: bool) -> None:
    if requested:
        formatter = ctx.make_formatter()
        for title, summaries in (("Commands", COMMANDS), ("kubectl commands", VERBS)):
            with formatter.section(title):
                formatter.write_dl(sorted(summaries.items()))
        write(formatter.getvalue(), sys.stdout)
        raise typer.Exit


@app.callback()
def root(
    ctx: typer.Context,
    context: Annotated[
        str | None,
        typer.Option(
            "--context",
            "-c",
            metavar="NAME",
            help="Context to use. Overrides SWARMPY_HOST, SWARMPY_CONTEXT and the current context.",
            show_default=False,
        ),
    ] = None,
    version: Annotated[
        bool,
        typer.Option(
            "--version", callback=_print_version, is_eager=True, help="Show the version and exit."
        ),
    ] = False,
    help_all: Annotated[
        bool,
        typer.Option(
            "--help-all", callback=_print_all_commands, is_eager=True, help="List every command."
        ),
    ] = False,
) -> None:
    """Orchestrate containers across a swarm of hosts.

    Commands use the local node unless a context selects another swarm (see swarmpy context) or
    SWARMPY_HOST is set: ssh://user@host, unix:///path, or host:port with SWARMPY_IDENTITY.

    Exit codes: 0 success, 1 error, 2 usage error, 3 unschedulable, 4 unhealthy or rolled back, 5
    timeout, 6 conflict.
    """
    if context is not None:
        ctx.with_resource(use_context(context))


def _use_utf8_output() -> None:
    """Write UTF-8 under every locale, as docker and kubectl do. JSON and YAML require it."""
    for stream, errors in ((sys.stdout, "surrogateescape"), (sys.stderr, "backslashreplace")):
        if isinstance(stream, io.TextIOWrapper) and codecs.lookup(stream.encoding).name != "utf-8":
            stream.reconfigure(encoding="utf-8", errors=errors)


def _exit_without_teardown(code: int) -> None:
    """Exit without freeing every module and object, which slows short commands.

    Return if a thread must be joined or the output cannot be flushed. The normal exit handles both.
    """
    if all(thread.daemon or thread is threading.main_thread() for thread in threading.enumerate()):
        atexit._run_exitfuncs()  # noqa: SLF001  there is no public equivalent
        with suppress(OSError, ValueError):
            for stream in filter(None, (sys.stdout, sys.stderr)):
                stream.flush()
            os._exit(code)


def main() -> None:
    """Run the CLI and end the process."""
    if sys.argv[1:2] == ["dial-stdio"]:  # runs for every SSH connection, so it skips the parser
        sys.exit(importlib.import_module("swarmpy.cli.local.dial_stdio").main(sys.argv[2:]))
    _use_utf8_output()
    try:
        app()
    except SystemExit as end:
        if isinstance(end.code, int):
            _exit_without_teardown(end.code)
        raise
    finally:
        gc.freeze()  # otherwise the interpreter scans every object several times on exit
