"""Describes the tasks that a node without a leader does not start."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from swarmpy.agent.offline.gate import AWAITING_LEADER
from swarmpy.core.container.restarts.offline_start import Hold
from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.settings import command_for
from swarmpy.pb.local_pb2 import NodeCondition


def held_conditions(
    held: Mapping[Hold, Collection[str]], state_dir: Path
) -> Iterator[NodeCondition]:
    force = (
        "bring a leader back; or, if the swarm cannot have started them on another node, run: "
        + command_for(state_dir, "start", "--without-leader")
    )
    for hold, services in sorted(held.items()):
        if hold != AWAITING_LEADER:
            yield condition(
                Reason.TASKS_HELD_BACK,
                f"not starting the tasks of {', '.join(sorted(services))}: {hold.cause}",
                force if hold.may_force else "bring a leader back, which then decides about them",
            )
