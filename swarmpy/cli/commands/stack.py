"""`swarmpy stack`: deploys, plans, rolls back and removes stacks.

`plan` and `diff` exit with 0 if nothing would change, 2 if something would change, and 1 on any
error, so that scripts can distinguish the three.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.service import show_services
from swarmpy.cli.commands.stack_plans import app as plans
from swarmpy.cli.commands.stack_plans import plan
from swarmpy.cli.flags.base import ListFlags, WaitFlags, with_flags
from swarmpy.cli.flags.resolve_image import ResolveImageOption, apply_mode, stack_digests
from swarmpy.cli.flags.stack import (
    FilesOption,
    NameArgument,
    ProfilesOption,
    ReasonOption,
    StackArgument,
    load,
)
from swarmpy.cli.lazy import noun
from swarmpy.cli.output import render, time
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.core.container.images import has_registry, use
from swarmpy.manifest.load import LoadedStack
from swarmpy.pb.control_pb2 import StackSummary
from swarmpy.runtime.docker.build import build_image

app = noun("Manage stacks.\n\nSTACK is the name of a stack.")
app.registered_commands.extend(plans.registered_commands)


@dataclass(frozen=True, slots=True)
class DeployFlags(WaitFlags):
    """Flags of `stack deploy`."""

    reason: ReasonOption = ""
    check_index: Annotated[
        int,
        typer.Option(
            metavar="N",
            help="Fail unless the stack's index still equals N, as printed by swarmpy stack plan.",
        ),
    ] = 0
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show the plan without deploying, like swarmpy stack plan."),
    ] = False
    resolve_image: ResolveImageOption = "always"
    prune: Annotated[bool, typer.Option("--prune", hidden=True)] = False
    """Accepted for Docker compatibility: objects missing from the manifest are always removed."""
    with_registry_auth: Annotated[bool, typer.Option("--with-registry-auth", hidden=True)] = False
    """Accepted for Docker compatibility: nodes use the logins from `swarmpy registry login`."""
    no_build: Annotated[
        bool, typer.Option("--no-build", help="Do not build images; use the existing ones.")
    ] = False


def _build(loaded: LoadedStack) -> None:
    """Build the manifest's images and update its containers to use the results."""
    for build in loaded.builds:
        use(loaded.spec, build.image, build_image(build))
        if not has_registry(build.image):
            render.warn(f"{build.image} names no registry, so it exists only on this host's engine")


@app.command("deploy")
@with_flags
def deploy(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    *,
    flags: DeployFlags,
) -> None:
    """Deploy a new stack or update an existing stack.

    All changes are applied atomically. The command then waits for the services to converge.
    """
    if flags.dry_run:
        plan(name, files, profiles, flags.resolve_image)
        return
    loaded = load(files, name, profiles)
    apply_mode(loaded.spec, flags.resolve_image)
    if not flags.no_build:
        _build(loaded)
    with SyncClient.connect() as client:
        digests = stack_digests(client, loaded.spec, flags.resolve_image)
        answer = client.deploy(
            loaded.spec, reason=flags.reason, check_index=flags.check_index, image_digests=digests
        )
        for change in answer.changes:
            render.say(f"{change.action:9} {change.kind} {change.name}")
        wait(client, answer, flags)


_COLUMNS: Columns[StackSummary] = {
    "NAME": lambda row: row.stack.name,
    "SERVICES": lambda row: str(row.services),
    "RUNNING": lambda row: f"{row.tasks_running}/{row.tasks_wanted}",
    "AGE": lambda row: time.age(row.stack.created_at_ms),
    "STATE": lambda row: "removing" if row.stack.removing else "",
}


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List stacks."""
    with SyncClient.connect() as client:
        stacks = client.stacks()
    render.listing(stacks, _COLUMNS, lambda one: one.stack.name, flags)


@app.command("ps")
@with_flags
def ps(
    stack: StackArgument,
    flags: ListFlags,
) -> None:
    """List the tasks in a stack, including replaced tasks."""
    with SyncClient.connect() as client:
        show_tasks(client, client.tasks(stack=stack, ended=True), flags)


@app.command("services")
@with_flags
def services(stack: StackArgument, flags: ListFlags) -> None:
    """List the services in a stack."""
    with SyncClient.connect() as client:
        answer = client.services(stack=stack)
    show_services(answer, flags)


@app.command("rm")
@with_flags
def rm(
    stacks: Annotated[list[str], typer.Argument(metavar="STACK...")],
    flags: WaitFlags,
    volumes: Annotated[
        bool, typer.Option("--volumes", help="Also delete the stacks' volumes and their data.")
    ] = False,
) -> None:
    """Remove one or more stacks.

    Volume data is kept by default. Unless --detach is given, the stacks can be deployed again when
    the command returns.
    """
    with SyncClient.connect() as client:
        for stack in stacks:
            client.remove_stack(stack, volumes=volumes)
            render.say(stack)
        if not flags.detach:
            client.wait_gone(stacks=stacks, timeout_s=flags.timeout)
