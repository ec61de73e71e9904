"""`swarmpy stack`: a manifest, deployed and removed as a whole."""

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

app = noun("Stacks. STACK is a name.")
app.registered_commands.extend(plans.registered_commands)


@dataclass(frozen=True, slots=True)
class DeployFlags(WaitFlags):
    """How a manifest is deployed, if it is."""

    reason: ReasonOption = ""
    check_index: Annotated[
        int, typer.Option(metavar="N", help="Refuse when the stack's index is no longer that.")
    ] = 0
    dry_run: Annotated[bool, typer.Option("--dry-run", help="As swarmpy stack plan.")] = False
    resolve_image: ResolveImageOption = "always"
    prune: Annotated[bool, typer.Option("--prune", hidden=True)] = False
    """Asked for by habit: what a manifest no longer names always goes."""
    with_registry_auth: Annotated[bool, typer.Option("--with-registry-auth", hidden=True)] = False
    """Likewise: nodes use what `swarmpy registry login` keeps."""
    no_build: Annotated[bool, typer.Option("--no-build", help="Use the images that there are.")] = (
        False
    )


def _build(loaded: LoadedStack) -> None:
    """Make the images that a manifest says how to make, and have its containers run them."""
    for build in loaded.builds:
        use(loaded.spec, build.image, build_image(build))
        if not has_registry(build.image):
            render.warn(f"{build.image} is only on this machine's engine: no registry is named")


@app.command("deploy")
@with_flags
def deploy(
    name: NameArgument = None,
    files: FilesOption = None,
    profiles: ProfilesOption = None,
    *,
    flags: DeployFlags,
) -> None:
    """Make a stack what its manifest says, all at once, and wait until it runs."""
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
    """List the stacks."""
    with SyncClient.connect() as client:
        stacks = client.stacks()
    render.listing(stacks, _COLUMNS, lambda one: one.stack.name, flags)


@app.command("ps")
@with_flags
def ps(
    stack: StackArgument,
    flags: ListFlags,
) -> None:
    """List a stack's tasks by service and slot, with what they replaced."""
    with SyncClient.connect() as client:
        show_tasks(client, client.tasks(stack=stack, ended=True), flags)


@app.command("services")
@with_flags
def services(stack: StackArgument, flags: ListFlags) -> None:
    """List a stack's services."""
    with SyncClient.connect() as client:
        answer = client.services(stack=stack)
    show_services(answer, flags)


@app.command("rm")
@with_flags
def rm(
    stacks: Annotated[list[str], typer.Argument(metavar="STACK...")],
    flags: WaitFlags,
    volumes: Annotated[
        bool, typer.Option("--volumes", help="Lose the data in their volumes, too.")
    ] = False,
) -> None:
    """Stop and forget stacks with all that belongs to them but their data.

    When it returns, they can be deployed anew.
    """
    with SyncClient.connect() as client:
        for stack in stacks:
            client.remove_stack(stack, volumes=volumes)
            render.say(stack)
        if not flags.detach:
            client.wait_gone(stacks=stacks, timeout_s=flags.timeout)
