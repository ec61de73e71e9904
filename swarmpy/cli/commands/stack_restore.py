"""The `swarmpy stack restore` command."""

import asyncio
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Annotated

import typer

from swarmpy import Client, SyncClient
from swarmpy.cli.commands.volume.snapshot_restore import parse_at
from swarmpy.cli.flags.base import WaitFlags, YesOption, with_flags
from swarmpy.cli.flags.stack import NameArgument, stack_or_project
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.changes import show_changes
from swarmpy.cli.output.progress import explain_interrupt, wait
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.service import phase
from swarmpy.errors import TimedOut, WrongState
from swarmpy.pb.control_pb2 import RestoreStackResponse, SetStoppedResponse
from swarmpy.pb.stack_restore_pb2 import (
    STACK_RESTORE_PHASE_DOWNLOADING,
    STACK_RESTORE_PHASE_REPLACING,
    STACK_RESTORE_PHASE_SAVING,
    StackRestore,
)
from swarmpy.rpc.call_warnings import reported_to

app = group_app("")

CLOCK_TOLERANCE_MS = 60_000
_STEPS = {
    STACK_RESTORE_PHASE_DOWNLOADING: "downloading the data",
    STACK_RESTORE_PHASE_SAVING: "stopping the stack and saving its current data",
    STACK_RESTORE_PHASE_REPLACING: "replacing the data",
}


@dataclass(frozen=True, slots=True)
class RestoreFlags(WaitFlags):
    at: Annotated[
        str,
        typer.Option(
            metavar="TIME",
            help="Use the newest restore point up to this time, such as 2026-12-01T22:00Z, or 2h "
            "for two hours ago.",
            show_default=False,
        ),
    ] = ""
    source: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="STACK",
            help="Use the data of another stack, and keep the current revision.",
            show_default=False,
        ),
    ] = ""
    data_only: Annotated[bool, typer.Option("--data-only", help="Keep the current revision.")] = (
        False
    )
    allow_incomplete: Annotated[
        bool,
        typer.Option(
            "--allow-incomplete",
            help="Continue although the plan warns that some data is not restored, cannot be "
            "saved, or is mounted by another stack.",
        ),
    ] = False
    no_backup: Annotated[
        bool,
        typer.Option(
            "--no-backup", help="Do not save the current data. The restore cannot be undone."
        ),
    ] = False
    force: Annotated[
        bool, typer.Option("--force", help="Replace the data. Without it, only show the plan.")
    ] = False
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel a restore that is not replacing data yet.")
    ] = False


@app.command("restore")
@with_flags
def restore(
    name: NameArgument = None,
    point_id: Annotated[
        str,
        typer.Argument(
            metavar="[ID]",
            help="A restore point, or one volume's snapshot. Default: the newest restore point.",
            show_default=False,
        ),
    ] = "",
    *,
    flags: RestoreFlags,
    yes: YesOption = False,
) -> None:
    """Restore a stack's data, and the revision that belongs to it.

    The stack runs during the download. Then it stops, and its current data is saved, so that
    another restore can undo this one.
    """
    not_after_ms = parse_at(flags.at)
    if flags.cancel and (point_id or flags.at or flags.source or flags.data_only or flags.force):
        raise typer.BadParameter("--cancel takes only the name of the stack")
    stack = stack_or_project(name)
    guard = Guard(stack, yes=yes)
    with SyncClient.connect() as client:
        if flags.cancel:
            client.cancel_stack_restore(stack)
            render.echo(f"✔ cancelled the restore of {stack}; its data is unchanged")
            return
        request = partial(
            client.restore_stack,
            stack,
            source=flags.source,
            data_only=flags.data_only,
            allow_incomplete=flags.allow_incomplete,
            no_backup=flags.no_backup,
            wait=False,
        )
        plan = request(point_id, not_after_ms=not_after_ms, dry_run=True)
        _show_plan(stack, plan)
        _require_flags(plan, flags)
        shown = partial(request, plan.restore.point_id, base_revision=plan.base_revision)
        with reported_to(lambda _: None):  # the plan has shown the findings
            started = guard.run(partial(shown, force=True)).restore
        if flags.detach:
            render.echo(f"started the restore of {stack}; swarmpy events shows its outcome")
            return
        with explain_interrupt("restore", f"swarmpy stack restore {stack} --cancel"):
            result = client.run(_follow(client.client, stack, started, flags))
        _show_result(stack, result)
        _wait_for_services(client, stack, flags)


def _show_plan(stack: str, plan: RestoreStackResponse) -> None:
    planned = plan.restore
    when = format_utc_time(planned.at_ms)
    if planned.spread_ms:
        spread = time.format_duration(planned.spread_ms / 1000)
        render.echo(f"separate snapshots of {planned.source}, taken up to {spread} apart:")
    else:
        render.echo(f"restore point {planned.point_id[:16]} of {planned.source}, from {when}:")
    for one in planned.volumes:
        source = f" from {one.source}" if one.source != one.volume else ""
        taken = f" ({format_utc_time(one.snapshot.at_ms)})" if planned.spread_ms else ""
        render.echo(f"  {one.volume}{source}{taken}")
    if planned.source == stack and planned.at_ms > time.now_ms() + CLOCK_TOLERANCE_MS:
        render.echo("all writes to this data since then will be lost")
        render.warn("that time is in the future, so a clock was wrong and the data is older")
    elif planned.source == stack:
        age = time.format_duration(max(time.now_ms() - planned.at_ms, 0) / 1000)
        render.echo(f"all writes to this data since {when} ({age} ago) will be lost")
    else:
        render.echo(f"all that {stack} has in these volumes will be lost")
        render.echo(
            f"a database's passwords come along with its data, so {stack} needs those of "
            f"{planned.source}; no secret, route or schedule is copied"
        )
    if planned.no_backup:
        render.echo("the current data is not saved, so this restore cannot be undone")
    if planned.revision:
        render.echo(f"{stack} returns to revision {planned.revision}")
        _show_returned(planned)
        show_changes(plan.changes, show_values=False)
    else:
        render.echo(f"{stack} keeps its current revision")
    if names := [x.name for x in plan.changes if (x.kind, x.action) == ("secret", "updated")]:
        render.echo(f"secrets that revert to their earlier content: {', '.join(names)}")
    for obstacle in plan.obstacles:
        render.warn(obstacle)


def _show_returned(planned: StackRestore) -> None:
    """Name the workloads that get an earlier revision. The empty name stands for routes."""
    for number in sorted(set(planned.returned.values())):
        names = sorted(name for name, one in planned.returned.items() if name and one == number)
        if names:
            render.echo(f"  except for {', '.join(names)}, which ran revision {number}")


def _require_flags(plan: RestoreStackResponse, flags: RestoreFlags) -> None:
    if plan.obstacles and not flags.allow_incomplete:
        raise WrongState(
            "nothing was restored, because of the warnings above",
            remedy="correct them; or accept them and replace the data: --allow-incomplete --force",
        )
    if not flags.force:
        raise WrongState("nothing was restored", remedy="add --force to replace the data")


async def _follow(
    client: Client, stack: str, state: StackRestore, flags: WaitFlags
) -> StackRestore:
    shown = ""
    try:
        async with (
            asyncio.timeout(flags.timeout),
            aclosing(client.follow_stack_restore(stack, state.id)) as states,
        ):
            async for current in states:
                state = current
                step = _describe_step(state)
                if step != shown and not flags.quiet:
                    render.note(step)
                shown = step
    except TimeoutError:
        raise TimedOut(
            f"the restore of {stack} has not finished: {_describe_step(state)}",
            remedy="it continues; swarmpy events shows its outcome",
        ) from None
    return state


def _describe_step(state: StackRestore) -> str:
    if state.error:
        return "; ".join(filter(None, (f"trying again: {state.error}", state.remedy)))
    if state.no_backup and state.phase == STACK_RESTORE_PHASE_SAVING:
        return "stopping the stack"
    return _STEPS[state.phase]


def _show_result(stack: str, result: StackRestore) -> None:
    render.echo(f"✔ restored the data of {stack} from {format_utc_time(result.at_ms)}")
    if result.undo_point_id:
        command = f"swarmpy stack restore {stack} {result.undo_point_id}"
        render.echo(f"to undo it, which loses the writes from now on, see the plan of: {command}")
    else:
        render.warn("the previous data was not saved, so this restore cannot be undone")


def _wait_for_services(client: SyncClient, stack: str, flags: WaitFlags) -> None:
    services = [row for row in client.stack(stack).services if not row.cron_job_id]
    phases = [(row, phase(row)) for row in services]
    if names := sorted(row.spec.name for row, x in phases if x.is_stopped and not x.is_leaving):
        render.note(f"still stopped: {', '.join(names)}; to start: swarmpy stack start {stack}")
    if started := [row for row, one in phases if one.is_active]:
        wait(client, SetStoppedResponse(services=started), flags, "start")
