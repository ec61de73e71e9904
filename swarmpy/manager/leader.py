"""State and background tasks that exist only while this manager is the leader.

A new leader rebuilds all of it from the store and from agent reports, so nothing is handed over.
"""

from contextlib import AbstractAsyncContextManager
from functools import partial

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.manager.auth.default_level import set_default_level
from swarmpy.manager.auth.join import TokenExpiryController
from swarmpy.manager.brokers.access_log import AccessLogBroker
from swarmpy.manager.brokers.connectivity import ConnectivityBroker
from swarmpy.manager.brokers.exec import ExecBroker
from swarmpy.manager.brokers.ingress import IngressBroker
from swarmpy.manager.brokers.logs import LogBroker
from swarmpy.manager.brokers.one_off import OneOffBroker
from swarmpy.manager.brokers.stats import StatsCollector
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.cancel_scope import CancelScopeGroup
from swarmpy.manager.certs.acme_certificates import AcmeIssuer
from swarmpy.manager.certs.ca_rotation import CaRotator
from swarmpy.manager.certs.dns_certificates import DnsIssuer
from swarmpy.manager.certs.host_certificates import HostCertificateIssuer
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.autoscaler import Autoscaler
from swarmpy.manager.controllers.base import Controller, rerun_if_refused
from swarmpy.manager.controllers.canary import CanarySampler
from swarmpy.manager.controllers.event_keeper import keep_events
from swarmpy.manager.controllers.gossip_keys import GossipKeyRotator
from swarmpy.manager.controllers.outdated_files import FileVersionReaper
from swarmpy.manager.controllers.quorum import QuorumReconciler
from swarmpy.manager.controllers.registry import ORCHESTRATION_CONTROLLERS, PLACEMENT_CONTROLLERS
from swarmpy.manager.controllers.stack_outcomes import StackOutcomeController
from swarmpy.manager.deploy.rollback.writer import restore
from swarmpy.manager.dispatcher.clock_skew import ClockSkewMonitor
from swarmpy.manager.dispatcher.foreign_members import ForeignMemberRecorder
from swarmpy.manager.dispatcher.liveness import LivenessMonitor
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.dispatcher.statuses import StatusBatcher
from swarmpy.manager.git.lazy import LeaderGit
from swarmpy.manager.health.problem_recorder import ProblemRecorder
from swarmpy.manager.health.sampler import MetricSampler
from swarmpy.manager.health.servers import watch_servers
from swarmpy.manager.images.keeper import ImageKeeper
from swarmpy.manager.images.puller import ImagePuller
from swarmpy.manager.keyed_jobs import Job
from swarmpy.manager.kubernetes.controller import KubernetesController
from swarmpy.manager.kubernetes.events import expire_events
from swarmpy.manager.notifications.lazy import send_notifications
from swarmpy.manager.storage.backups.scheduler import LeaderBackups
from swarmpy.manager.storage.leases.lazy import LeaderLeases
from swarmpy.manager.storage.recovery.jobs import (
    run_restores,
    run_stack_restores,
    run_state_backups,
)
from swarmpy.manager.storage.standby.lazy import keep_standbys
from swarmpy.manager.storage.volumes.copier import VolumeCopier

CONTROLLERS: tuple[type[Controller], ...] = (
    *PLACEMENT_CONTROLLERS,
    *ORCHESTRATION_CONTROLLERS,
    TokenExpiryController,
)


class LeaderState:
    """The sessions, brokers and background tasks of one leadership term."""

    def __init__(
        self, ctx: ManagerContext, controllers: tuple[type[Controller], ...] = CONTROLLERS
    ) -> None:
        self._ctx = ctx
        self._controllers = controllers
        self._scopes = CancelScopeGroup()
        self.sessions = SessionRegistry(ctx)
        self.statuses = StatusBatcher(ctx)
        self.liveness = LivenessMonitor(ctx, self.sessions)
        self.clock_skew = ClockSkewMonitor(ctx)
        self.logs = LogBroker(ctx, self.sessions)
        self.execs = ExecBroker(ctx, self.sessions)
        self.one_offs = OneOffBroker(ctx, self.execs)
        self.transfers = TransferBroker(ctx, self.sessions)
        self.backups = LeaderBackups(ctx, self.transfers)
        self.leases = LeaderLeases(ctx, self.sessions)
        self.images = ImageKeeper(ctx, self.transfers)
        self.connectivity = ConnectivityBroker(ctx, self.sessions)
        self.stats = StatsCollector(ctx, self.sessions)
        self.autoscaler = Autoscaler(ctx, self.stats)
        self.ingress = IngressBroker(ctx, self.sessions)
        self.access_log = AccessLogBroker(ctx, self.sessions)
        self.metrics = MetricSampler(ctx, self.stats, self.ingress)
        self.storage = StorageBroker(ctx, self.sessions)
        self.git = LeaderGit(ctx, self.transfers)

    def enter(self) -> AbstractAsyncContextManager[None]:
        """Return a scope that aborts its block with NotLeader when leadership ends."""
        return self._scopes.enter()

    async def run(self) -> None:
        """Run every background task until cancelled. If one fails, all are cancelled."""
        async with TaskGroup() as group:
            for controller_class in self._controllers:
                controller = controller_class(self._ctx.store, self._ctx.clock, self._ctx.ids)
                controller.kubernetes = self._ctx.kubernetes
                controller.ask_nodes = self.storage.complete
                controller.leader_id = self._ctx.node_id
                if isinstance(controller, StackOutcomeController):
                    controller.restore = partial(restore, self._ctx, self.storage)
                group.create_task(controller.run(), name=controller_class.__name__)
            for name, job in self._jobs().items():
                group.create_task(rerun_if_refused(job, self._ctx.clock, name), name=name)

    def _jobs(self) -> dict[str, Job]:
        ctx = self._ctx
        jobs: dict[str, Job] = {
            "sessions": self.sessions.run,
            "task tokens": self.sessions.renew_tokens,
            "statuses": self.statuses.run,
            "liveness": self.liveness.run,
            "one-off tasks": self.one_offs.run,
            "quorum": QuorumReconciler(ctx).run,
            "gossip keys": GossipKeyRotator(ctx).run,
            "foreign members": ForeignMemberRecorder(ctx, self.sessions.duplicates).run,
            "ca rotation": CaRotator(ctx).run,
            "autoscaler": self.autoscaler.run,
            "canaries": CanarySampler(ctx, self.ingress).run,
            "metric history": self.metrics.run,
            "responses": self.metrics.follow_updates,
            "image cleanup": self.storage.run,
            "pushed images": self.images.run,
            "image pulls": ImagePuller(ctx, self.transfers, self.storage).run,
            "volume moves": VolumeCopier(ctx, self.transfers).run,
            "standby copies": partial(keep_standbys, ctx, self.transfers),
            "backups": self.backups.run,
            "volume leases": self.leases.run,
            "volume restores": partial(run_restores, ctx, self.transfers),
            "stack restores": partial(
                run_stack_restores, ctx, self.transfers, self.backups, self.storage
            ),
            "state backups": partial(run_state_backups, ctx, self.transfers, self.backups.locks),
            "events": partial(keep_events, ctx),
            "problem events": ProblemRecorder(ctx).run,
            "notifications": partial(send_notifications, ctx),
            "git sources": self.git.run,
            "outdated files": FileVersionReaper(ctx).run,
            "host certificates": HostCertificateIssuer(ctx).run,
            "acme certificates": AcmeIssuer(ctx).run,
            "dns certificates": DnsIssuer(ctx).run,
            "pod security": partial(set_default_level, ctx),
            "server checks": partial(watch_servers, ctx),
        }
        if ctx.kubernetes is not None:
            jobs["kubernetes objects"] = KubernetesController(ctx, ctx.kubernetes).run
            jobs["kubernetes events"] = partial(expire_events, ctx)
        return jobs

    def close(self) -> None:
        """Abort every stream that depends on this leadership term."""
        self._scopes.cancel(self._ctx.not_leader())
