"""Lists the handler classes of the control API."""

from collections.abc import Callable

from swarmpy.interfaces import Transport
from swarmpy.manager.api.access.audit import Audit
from swarmpy.manager.api.access.credentials import Accounts, Tokens
from swarmpy.manager.api.access.sso import SingleSignOn
from swarmpy.manager.api.access.users import Users
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.api.dashboard import Dashboard
from swarmpy.manager.api.files import Configs, FileLabels, Secrets
from swarmpy.manager.api.health import HealthSummary, Metrics
from swarmpy.manager.api.images import Images
from swarmpy.manager.api.load_balancers import LoadBalancers
from swarmpy.manager.api.logs import Logs
from swarmpy.manager.api.networks import Networks, Routes
from swarmpy.manager.api.nodes import Nodes, Rebalance
from swarmpy.manager.api.objects import Objects
from swarmpy.manager.api.registries import Registries
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.stack.variables import Variables
from swarmpy.manager.api.storage import Storage
from swarmpy.manager.api.streams import Exec, PortForward
from swarmpy.manager.api.volume_moves import VolumeMoves
from swarmpy.manager.api.volumes import Volumes
from swarmpy.manager.api.watch import Events, Watch
from swarmpy.manager.api.workloads.cron_jobs import CronJobs
from swarmpy.manager.api.workloads.rollouts import Rollouts
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.api.workloads.stop import Stops
from swarmpy.manager.api.workloads.tasks import Explain, Tasks, Usage
from swarmpy.manager.auth.visibility import visible_volumes
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.effects.api import Effects
from swarmpy.manager.git.lazy import GitSources
from swarmpy.manager.images.api import PushedImages
from swarmpy.manager.kubernetes.handler import KubernetesObjects
from swarmpy.manager.kubernetes.pod_metadata import TaskMetadata
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.notifications.api import Receivers
from swarmpy.manager.storage.backups.api import Repositories, VolumeSnapshots
from swarmpy.manager.storage.recovery.api import VolumeRestores
from swarmpy.manager.storage.restore_points.api import StackBackups
from swarmpy.manager.storage.stack_restore.api import StackRestores
from swarmpy.manager.storage.volumes.archives import VolumeArchives


def control_handlers(
    ctx: ManagerContext, leader_state: Callable[[], LeaderState], transport: Transport
) -> list[object]:
    """Return the handlers of the Control service. Exactly one of them implements each RPC."""
    return [
        *(handler(ctx) for handler in (Clusters, Tokens, Services, Rollouts, CronJobs, Tasks)),
        TaskMetadata(ctx),
        Stops(ctx),
        Effects(ctx),
        *(handler(ctx) for handler in (Configs, Secrets, Registries, Networks, LoadBalancers)),
        *(handler(ctx) for handler in (Images, FileLabels)),
        Volumes(ctx, lambda: leader_state().storage, visible_volumes),
        *(handler(ctx) for handler in (Objects, KubernetesObjects, Accounts)),
        *(handler(ctx) for handler in (Explain, Rebalance, Watch, Events)),
        *(handler(ctx, leader_state) for handler in (Nodes, Logs, Exec, Usage, Routes)),
        PortForward(ctx, leader_state),
        Stacks(ctx, lambda: leader_state().storage, lambda: leader_state().backups),
        Storage(ctx, leader_state),
        PushedImages(ctx, leader_state),
        VolumeArchives(ctx, leader_state),
        Repositories(ctx, leader_state),
        VolumeSnapshots(ctx, leader_state),
        StackBackups(ctx, leader_state),
        HealthSummary(ctx, leader_state),
        Metrics(ctx, leader_state),
        Users(ctx),
        Receivers(ctx),
        GitSources(ctx, lambda: leader_state().git),
        Variables(ctx),
        Dashboard(ctx),
        SingleSignOn(ctx),
        VolumeMoves(ctx),
        VolumeRestores(ctx, leader_state),
        StackRestores(ctx, leader_state),
        Audit(ctx, transport),
    ]
