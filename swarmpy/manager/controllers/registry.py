"""Lists the controllers that the leader runs.

The placement controllers allocate a task's resources and then assign it a node. The orchestration
controllers keep services in their desired state.
"""

from swarmpy.manager.controllers.allocator import Allocator
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.dependencies import DependencyController
from swarmpy.manager.controllers.health import HealthController
from swarmpy.manager.controllers.nodes import (
    MaintenanceController,
    PreemptionController,
    RebalanceController,
)
from swarmpy.manager.controllers.orchestrators import (
    BareController,
    CronController,
    GlobalController,
    JobController,
    OrphanController,
    ReplicatedController,
    RestartController,
    RolloutController,
    StatefulController,
)
from swarmpy.manager.controllers.reaper import StackReaper, TaskReaper, VolumeController
from swarmpy.manager.controllers.retirement import RetirementController
from swarmpy.manager.controllers.routes import RouteController
from swarmpy.manager.controllers.scheduler import Scheduler
from swarmpy.manager.controllers.stack_outcomes import StackOutcomeController
from swarmpy.manager.controllers.stack_records import StackRecordController
from swarmpy.manager.controllers.stop import StopController
from swarmpy.manager.controllers.verdicts import VerdictController
from swarmpy.manager.storage.anonymous import AnonymousVolumeController
from swarmpy.manager.storage.backups.stack_policy import StackBackupController
from swarmpy.manager.storage.locator import DataLocator
from swarmpy.manager.storage.volumes.controllers import (
    VolumeConversionController,
    VolumeHoldController,
    VolumeMoveController,
)
from swarmpy.manager.storage.volumes.relocation import (
    VolumeRelocationController,
)

PLACEMENT_CONTROLLERS: tuple[type[Controller], ...] = (Allocator, Scheduler, PreemptionController)


ORCHESTRATION_CONTROLLERS: tuple[type[Controller], ...] = (
    DependencyController,
    ReplicatedController,
    GlobalController,
    StatefulController,
    BareController,
    JobController,
    CronController,
    RestartController,
    HealthController,
    RolloutController,
    StopController,
    OrphanController,
    MaintenanceController,
    RebalanceController,
    TaskReaper,
    StackReaper,
    VerdictController,
    StackOutcomeController,
    StackRecordController,
    RetirementController,
    VolumeController,
    DataLocator,
    AnonymousVolumeController,
    StackBackupController,
    VolumeRelocationController,
    VolumeConversionController,
    VolumeHoldController,
    VolumeMoveController,
    RouteController,
)
"""core/README.md lists which controller owns which field."""
