"""Checks a drain and waits for its end, for `node drain --wait` and `machine rm`."""

from collections.abc import Iterator, Sequence

from swarmpy import SyncClient
from swarmpy.cli.machine import inventory
from swarmpy.cli.machine.volumes import awaits_moves, stuck_services
from swarmpy.cli.output import render
from swarmpy.core.model.events import task_name
from swarmpy.core.model.node import is_drained, is_ready
from swarmpy.core.model.task import is_live, is_serving, should_run
from swarmpy.errors import CannotBePlaced, WrongState
from swarmpy.pb.objects_pb2 import Node, Task


def check_fit(client: SyncClient, nodes: Sequence[str], *, move_volumes: bool) -> None:
    """Raise CannotBePlaced unless the other nodes can run the tasks of all of these."""
    loss = client.node_what_if(nodes[0], planned=nodes, move_volumes=move_volumes)
    if lines := [
        f"{one.service} fits nowhere else: {one.reason}" for one in loss.drain.unplaceable
    ]:
        raise CannotBePlaced(
            "\n".join([*lines, "no node was drained"]),
            remedy="add a node, or --move-volumes for pinned data; for a reboot, use swarmpy "
            "machine reboot; to stop these tasks, drain without --wait",
        )


def left_on(client: SyncClient, node: Node, *, force: bool) -> Iterator[str]:
    """Yield what has yet to leave a drained node. Raises InUse as `stuck_services`."""
    if not is_ready(client.node(node.id)):
        return  # it reports no task as stopped
    stuck, name = stuck_services(client, node, force=force), inventory.node_name(node)
    tasks = (task for task in client.tasks(node=node.id) if task.service_name not in stuck)
    yield from (f"{task_name(task)} to leave {name}" for task in tasks if is_live(task))
    if awaits_moves(client, node, stuck):
        yield f"the volumes of {name} to move"


def wait_until_empty(
    client: SyncClient, reference: str, before: Sequence[Task], timeout_s: float
) -> None:
    """Show a drain's progress until the node is empty, and what was ready `before` is again."""
    slots = {(task.service_id, task.slot) for task in before if task.slot and is_serving(task)}

    def awaited() -> list[str]:
        if not is_drained(node := client.node(reference)):
            raise WrongState(f"the drain of {reference} was cancelled")
        return list(left_on(client, node, force=False)) or [
            f"{task_name(task)} to be ready"
            for task in client.tasks()
            if (task.service_id, task.slot) in slots and should_run(task) and not is_serving(task)
        ]

    remedy = f"the drain continues; see swarmpy node ps {reference} and swarmpy status"
    inventory.wait_for(awaited, timeout_s, render.note, remedy)
    render.echo(f"✔ {reference} is empty")
