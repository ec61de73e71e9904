"""`swarmpy rebalance`: moves tasks to spread services more evenly."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import node_name, task_name
from swarmpy.pb.control_pb2 import TaskMove
from swarmpy.pb.objects_pb2 import Node

app = command_app()


@app.command()
def rebalance(
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show the moves without making them.")
    ] = False,
    most: Annotated[int, typer.Option(min=1, help="Maximum number of tasks to move.")] = 100,
    output: FormatOption = Format.TABLE,
) -> None:
    """Redistribute tasks across nodes.

    Tasks move if that spreads their service more evenly, as fast as disruption budgets allow. Use
    this after adding nodes: running tasks do not move to a new node on their own. A split
    Compose stack returns to one node; tasks whose data moves stop briefly.
    """
    with SyncClient.connect() as client:
        moves = client.rebalance(dry_run=dry_run, most=most)
        nodes = {node.id: node for node in client.nodes().nodes}
    if output is Format.TABLE and not moves:
        render.echo("no move would improve the balance")
        return
    render.show(moves, _columns(nodes), output, plain)
    if output is Format.TABLE and not dry_run:
        render.echo("tasks move as fast as their disruption budgets allow; see swarmpy events")


def _columns(nodes: dict[str, Node]) -> Columns[TaskMove]:
    return {
        "TASK": lambda move: task_name(move.task),
        "FROM": lambda move: node_name(nodes.get(move.task.node_id), move.task.node_id),
        "TO": lambda move: node_name(nodes.get(move.to_node_id), move.to_node_id),
    }
