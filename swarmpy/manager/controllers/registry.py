"""The control loops that keep services as they are asked to be."""

from __future__ import annotations

from swarmpy.manager.controllers.bare import BareLoop
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.controllers.cron import CronLoop
from swarmpy.manager.controllers.enforce import EnforceLoop
from swarmpy.manager.controllers.global_mode import GlobalLoop
from swarmpy.manager.controllers.jobs import JobLoop
from swarmpy.manager.controllers.maintenance import MaintenanceLoop
from swarmpy.manager.controllers.orchestrators import RolloutLoop
from swarmpy.manager.controllers.reap import StackReapLoop, TaskReapLoop
from swarmpy.manager.controllers.reaper import VolumeLoop
from swarmpy.manager.controllers.rebalance import RebalanceLoop
from swarmpy.manager.controllers.replicated import ReplicatedLoop
from swarmpy.manager.controllers.restart import RestartLoop
from swarmpy.manager.controllers.routes import RouteLoop
from swarmpy.manager.controllers.stack_outcomes import StackOutcomeLoop
from swarmpy.manager.controllers.stateful import StatefulLoop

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
"""Who owns which field is in core/README.md. Each runs on the leader only."""
