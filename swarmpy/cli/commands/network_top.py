"""`swarmpy network top`: which tasks the traffic is of."""

from __future__ import annotations

from rich.filesize import decimal

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags
from swarmpy.cli.flags.flags import with_flags
from swarmpy.cli.output import render
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import task_name
from swarmpy.pb.control_pb2 import TaskUse


@with_flags
def top(flags: ListFlags) -> None:
    """List what each task receives and sends on its networks now, the busiest first."""
    with SyncClient.connect() as client:
        tasks = {task.id: task for task in client.tasks()}
        hosts = {node.id: node.description.hostname for node in client.nodes().nodes}
        uses = [use for use in client.measure_tasks() if use.task_id in tasks]
    columns: Columns[TaskUse] = {
        "TASK": lambda use: task_name(tasks[use.task_id]),
        "NODE": lambda use: hosts.get(tasks[use.task_id].node_id, ""),
        "RECEIVED/S": lambda use: decimal(round(use.received_bytes_per_s)),
        "SENT/S": lambda use: decimal(round(use.sent_bytes_per_s)),
    }
    uses.sort(key=lambda use: -use.received_bytes_per_s - use.sent_bytes_per_s)
    render.listing(uses, columns, lambda use: use.task_id, flags)
