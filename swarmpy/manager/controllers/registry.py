"""Lists the controllers that the leader runs.

The placement controllers allocate a task's resources and then assign it a node. The orchestration
controllers keep services in their desired state.
"""

from __future__ import annotations

from swarmpy.manager.controllers.allocator import Allocator
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.controllers.nodes import MaintenanceLoop, PreemptLoop, RebalanceLoop
from swarmpy.manager.controllers.orchestrators import (
    BareLoop,
    CronLoop,
    EnforceLoop,
    GlobalLoop,
    JobLoop,
    ReplicatedLoop,
    RestartLoop,
    RolloutLoop,
    StatefulLoop,
)
from swarmpy.manager.controllers.reaper import StackReapLoop, TaskReapLoop, VolumeLoop
from swarmpy.manager.controllers.routes import RouteLoop
from swarmpy.manager.controllers.scheduler import Scheduler
from swarmpy.manager.controllers.stack_outcomes import StackOutcomeLoop

PLACEMENT_LOOPS: tuple[type[ControlLoop], ...] = (Allocator, Scheduler, PreemptLoop)


ORCHESTRATION_LOOPS: tuple[type[ControlLoop], ...] = (
    ReplicatedLoop,
    GlobalLoop,
    StatefulLoop,
    BareLoop,
    JobLoop,
    CronLoop,
    RestartLoop,
    RolloutLoop,
    EnforceLoop,
    MaintenanceLoop,
    RebalanceLoop,
    TaskReapLoop,
    StackReapLoop,
    StackOutcomeLoop,
    VolumeLoop,
    RouteLoop,
)
"""core/README.md lists which controller owns which field."""
