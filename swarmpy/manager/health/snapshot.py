"""A snapshot of the cluster state that can be evaluated outside the event loop."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.manager.context import ManagerContext
from swarmpy.pb.gossip_pb2 import SlowDisk
from swarmpy.store.view import View

TABLES: Final = (
    "clusters", "nodes", "stacks", "services", "tasks", "cron_jobs", "load_balancers", "routes",
    "certificates", "secrets", "kubernetes_objects", "volumes", "repositories", "receivers",
    "revisions", "git_sources", "stack_revisions", "network_policies", "stack_variables",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Snapshot:
    view: View
    """A private copy of TABLES, which commits do not change."""
    managers: frozenset[str]
    """The node ids of the Raft members."""
    reachable: frozenset[str]
    """The members that the observing manager can reach, including itself."""
    now_ms: int
    slow_disks: Mapping[str, SlowDisk] = field(default_factory=dict)
    """What the nodes announce, by node id."""


def take_snapshot(ctx: ManagerContext) -> Snapshot:
    """Copy the current state. This is cheap, because rows are immutable and can be shared."""
    view = View()
    for name in TABLES:
        view.table(name).put_all(ctx.store.view.table(name).by_id())
    managers = frozenset(ctx.consensus.members())
    reachable = (ctx.consensus.reachable() | {ctx.node_id}) & managers
    return Snapshot(view, managers, reachable, ctx.now_ms, ctx.slow_disks())
