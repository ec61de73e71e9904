"""`swarmpy system`: shows and frees the disk space of nodes."""

import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns, format_size
from swarmpy.errors import InvalidInput
from swarmpy.pb.storage_pb2 import NodeDiskUsage, PrunedNode, UsageTotal

app = group_app("Show and free the disk space of nodes.")

NodesArgument = Annotated[
    list[str] | None,
    typer.Argument(metavar="[NODE]...", help="Default: all nodes.", show_default=False),
]


def _total(total: UsageTotal) -> str:
    return f"{format_size(total.size_bytes)} ({total.count})"


def _disks(node: NodeDiskUsage) -> str:
    return ", ".join(
        f"{100 - 100 * one.free_bytes // one.total_bytes}% of {format_size(one.total_bytes)}"
        for one in node.file_systems
        if one.total_bytes
    )


_USAGE_COLUMNS: Columns[NodeDiskUsage] = {
    "NODE": lambda node: node.hostname,
    "DISK": _disks,
    "IMAGES": lambda node: _total(node.images),
    "CONTAINERS": lambda node: _total(node.containers),
    "LOGS": lambda node: format_size(node.logs.size_bytes),
    "VOLUMES": lambda node: _total(node.volumes),
    "RECLAIMABLE": lambda node: format_size(
        sum(total.reclaimable_bytes for total in (node.images, node.containers, node.logs))
    ),
}

_PRUNE_COLUMNS: Columns[PrunedNode] = {
    "NODE": lambda node: node.hostname,
    "TASKS": lambda node: str(len(node.task_ids)),
    "IMAGES": lambda node: str(len(node.images)),
    "RECLAIMED": lambda node: format_size(node.reclaimed_bytes),
}


@app.command("df")
def df(nodes: NodesArgument = None, output: FormatOption = Format.TABLE) -> None:
    """Show the disk usage of nodes.

    RECLAIMABLE is the least that `swarmpy system prune` would free. Exits with 1 if the figures of
    a node are missing.
    """
    with SyncClient.connect() as client:
        usages = client.disk_usage(nodes or ())
    is_table = output is Format.TABLE
    rows = [node for node in usages if node.HasField("images") or not is_table]
    render.show(rows, _USAGE_COLUMNS, output, plain)
    _exit_on_errors(usages)


@app.command("prune")
def prune(
    nodes: NodesArgument = None,
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Do not prompt for confirmation.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show what would be removed.")] = False,
    keep_containers: Annotated[
        bool,
        typer.Option("--keep-containers", help="Keep the containers and logs of terminated tasks."),
    ] = False,
    output: FormatOption = Format.TABLE,
) -> None:
    """Remove unused images and the containers of terminated tasks.

    Only images that SwarmPy pulled and replaced versions of pushed images are removed, and none
    that a service, a cron job or a revision needs. Volumes are never removed. Exits with 1 if a
    node could not be pruned completely.
    """
    if not force and not dry_run:
        _confirm(nodes or (), keep_containers=keep_containers)
    with SyncClient.connect() as client:
        pruned = client.prune(nodes or (), dry_run=dry_run, keep_containers=keep_containers)
    if output is Format.TABLE:
        verb = "would remove" if dry_run else "removed"
        for node in pruned:
            for image in node.images:
                render.echo(f"{node.hostname}: {verb} {image}")
    render.show(pruned, _PRUNE_COLUMNS, output, plain)
    if output is Format.TABLE and dry_run:
        render.echo("dry run: nothing was removed")
    _exit_on_errors(pruned)


def _confirm(nodes: Sequence[str], *, keep_containers: bool) -> None:
    if not sys.stdin.isatty():
        raise InvalidInput(
            "there is no terminal to confirm the prune", remedy="add --force, or --dry-run"
        )
    logs = "" if keep_containers else ", and the containers and logs of terminated tasks,"
    where = ", ".join(nodes) or "all nodes"
    render.confirm(f"Remove unused images{logs} on {where}?")


def _exit_on_errors(nodes: Sequence[NodeDiskUsage] | Sequence[PrunedNode]) -> None:
    errors = [f"node {node.hostname}: {error}" for node in nodes for error in node.errors]
    if errors:
        render.fail("\n".join(errors), "")
        raise typer.Exit(1)
