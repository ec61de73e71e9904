"""Says why a task waits whose volumes keep it on one node: nothing else will do, so what helps is
to repair that node, or to reattach the volumes if the machine has rejoined as a new node.
"""

from __future__ import annotations

from swarmpy.core.model.node import is_down
from swarmpy.core.scheduler.filters.base import Need
from swarmpy.core.scheduler.filters.node import Ready
from swarmpy.core.scheduler.filters.pipeline import FILTERS, asked
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.pb.objects_pb2 import Task

_READY = Ready()


def bound_reason(need: Need, task: Task, on: NodeTally | None) -> str:
    """Return in one line where the task's volumes are and what that node lacks."""
    names = task.bound_by.split(", ")
    volumes = f"volume {names[0]} is" if len(names) == 1 else f"volumes {task.bound_by} are"
    commands = " and ".join(f"`swarmpy volume reattach {name} NODE`" for name in names)
    reattach = f"{commands} (`swarmpy volume ls` shows which nodes hold the data)"
    if on is None:
        return (
            f"{volumes} on node {task.node_id}, which is not in the swarm any more; join the "
            "machine that has the data and stop its old containers; if this task still waits, "
            f"{reattach}"
        )
    where = f"{volumes} on node {on.name}"
    if not _READY.passes(need, on):
        waits = f"{where}, which {_READY.sentence(need, on)}; {_READY.help(need, on)}"
        may_have_left = is_down(on.node) and not on.node.status.engine_silence
        return f"{waits}, or, if it rejoined as a new node, {reattach}" if may_have_left else waits
    lacking = [one.wish(need) for one in asked(FILTERS, need) if not one.passes(need, on)]
    return f"{where}, which takes no more; needs {', '.join(lacking) or 'a moment'}"
