"""Tracks the open agent sessions, and wakes those that store commits affect."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager

from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.model.events import node_name
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.service import engine_names
from swarmpy.core.orchestrator.kept_containers import reuse_from_ms
from swarmpy.errors import PermissionDenied, Unavailable, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.assignments import config_assignment_keys
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.manager.dispatcher.duplicates import Duplicates
from swarmpy.manager.dispatcher.endpoint_drain import EndpointDrainTracker, newly_stopping
from swarmpy.manager.dispatcher.offline import absent_nodes, swarm_history
from swarmpy.manager.dispatcher.pacer import Pacer
from swarmpy.manager.dispatcher.session import Session
from swarmpy.manager.dispatcher.task_tokens import TaskTokens
from swarmpy.manager.queries.deleted_files import deletes_or_restores_file
from swarmpy.pb.dispatcher_pb2 import ManagerMessage, VolumeInventory
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import Node, Service
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from swarmpy.rpc.peer import Peer
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange, Watch, changes_of

TABLES = (
    "tasks", "services", "load_balancers", "nodes", "configs", "secrets", "networks", "clusters",
    "volumes", "routes", "network_policies", "stacks", "certificates", "accounts", "pushed_images",
    "kubernetes_objects", "registry_credentials",
)  # fmt: skip
BROADCAST_TABLES = frozenset(
    {"secrets", "networks", "clusters", "routes", "certificates", "pushed_images",
     "registry_credentials", "network_policies"}
)  # fmt: skip
"""Tables that rarely change, and whose changes wake every session. Secrets are included because
routers serve certificates from secrets that none of their tasks references.
"""
TOKEN_CHECK_S = 2.0
QUIET_FRACTION = 0.05
"""A burst of commits ends after this fraction of the batching window passes without a write.
Higher: agents are updated later after the last commit. Lower: many agents are updated repeatedly
while status reports trickle in.
"""


class SessionRegistry:
    """Holds at most one session per node."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._sessions: dict[str, Session] = {}
        self.balancers = Balancers()
        self.duplicates = Duplicates(ctx)
        self._tokens = TaskTokens(ctx.clock, ctx.rng)
        self._drains = EndpointDrainTracker()
        self._absent = absent_nodes(ctx.store.view, ctx.store.view.nodes.by_id())
        self._history = swarm_history(ctx.store.view)
        # The first assignment set must include the routes. Without them, a node would close every
        # published port until the next diff.
        self.balancers.update(ctx.store.view, [Commit(ctx.store.index, resync=True)])

    def __contains__(self, node_id: str) -> bool:
        return node_id in self._sessions

    @contextmanager
    def opened(self, peer: Peer) -> Iterator[Session]:
        """Register a session for the duration of the block, aborting the node's previous one."""
        session = Session(peer.node_id, peer.role, self._tokens)
        session.set_peers(self._absent, self._history)
        older = self._sessions.get(peer.node_id)
        if older is not None:
            older.scope.cancel(WrongState(f"node {peer.node_id} opened another session"))
        self._sessions[peer.node_id] = session
        for total in self._drains.traffic():
            task = self._ctx.store.view.tasks.find(total.task_id)
            if task is not None and task.node_id == peer.node_id:
                session.notify_traffic(total)
        try:
            yield session
        finally:
            if self._sessions.get(peer.node_id) is session:
                del self._sessions[peer.node_id]
                self._set_traffic(peer.node_id, ())

    def session_of(self, node_id: str) -> Session | None:
        return self._sessions.get(node_id)

    def has_routes(self, node_id: str) -> bool:
        """Return whether a connected node has opened its published ports and its ingress."""
        return node_id in self._sessions and self._sessions[node_id].routes_index > 0

    def inventory_of(self, node_id: str) -> VolumeInventory | None:
        """Return the volumes that a connected node has last reported."""
        return self._sessions[node_id].inventory if node_id in self._sessions else None

    def send_request(self, node_id: str, request: ManagerMessage) -> None:
        """Send a request, such as for logs or exec, to a node's agent.

        Raises:
            Unavailable: the agent is not connected, or its request queue is full.
        """
        session = self._sessions.get(node_id)
        if session is None:
            name = node_name(self._ctx.store.view.nodes.find(node_id), node_id)
            raise Unavailable(
                f"node {name} is not connected",
                remedy="see swarmpy node ls; the node reconnects once its daemon is running",
            )
        session.send_request(request)

    async def run(self) -> None:
        """Watch the store until cancelled, and process commits in batches.

        While commits keep arriving, the batching window grows with the number of sessions woken, so
        that each agent gets several tasks in one diff.
        """
        woken, pacer = 0, Pacer(self._ctx.settings.diff_delay_s)
        with self._ctx.store.watching(TABLES) as watch:
            while True:
                await watch.ready()
                woken = self.notify(await self._collect_batch(watch, woken, pacer))

    async def renew_tokens(self) -> None:
        """Wake the sessions whose tasks need new service account tokens, until cancelled."""
        while True:
            await next_tick(self._ctx.clock, TOKEN_CHECK_S)
            for node_id in sorted(self._tokens.nodes_to_renew(self._ctx.store.view)):
                if node_id in self._sessions:
                    self._sessions[node_id].refresh()

    async def _collect_batch(self, watch: Watch, woken: int, pacer: Pacer) -> list[Commit]:
        """Collect commits until they stop or the window ends. `woken` is from the last batch."""
        clock, settings = self._ctx.clock, self._ctx.settings
        per_session_s = settings.diff_delay_per_session_s
        started_s, quiet_s, commits = clock.monotonic(), 0.0, watch.take()
        shortest_s = min(per_session_s, settings.diff_delay_s)
        step_s = max(shortest_s, pacer.take(started_s))
        while True:
            await clock.sleep(step_s)
            is_busy = len(watch) or self._ctx.store.is_writing
            quiet_s = 0.0 if is_busy else quiet_s + step_s
            commits += watch.take()
            due = min(len(self._sessions), sum(len(commit.changes) for commit in commits))
            is_window_over = clock.monotonic() - started_s >= max(woken, due) * per_session_s
            if is_window_over or quiet_s > QUIET_FRACTION * woken * per_session_s:
                return commits
            step_s = settings.diff_delay_s

    def notify(self, commits: Iterable[Commit]) -> int:
        """Wake the sessions that these commits may affect, and return their number."""
        commits = list(commits)
        self._update_nodes(commits)
        tasks, configs = changes_of(commits, "tasks"), changes_of(commits, "configs")
        families = {family_of(new or old) for _, _, old, new in configs}
        view = self._ctx.store.view
        affected = self.balancers.update(view, commits)
        wake_all = any(map(_affects_all, commits)) or _has_new_referenced_config(view, families)
        wake_all = wake_all or _changes_policy_targets(view, commits)
        stopping = newly_stopping(tasks)
        keys = {("networks", network_id) for network_id in affected.policy_networks}
        keys.update(
            config_assignment_keys((change.id for change in configs if change.old), families)
        )
        woken: set[str] = set()
        for change in tasks:
            node_id = (change.new or change.old).node_id
            if node_id in self._sessions:
                woken.add(node_id)
                self._sessions[node_id].task_changed(change.id)
        for change in changes_of(commits, "nodes", "volumes", "services"):
            for node_id in _nodes_of(change, self._ctx.store.view) & self._sessions.keys():
                woken.add(node_id)
                self._sessions[node_id].refresh()
        routers = set[str]()
        networks = {("networks", network_id) for network_id in affected.networks}
        for session in self._sessions.values():
            if wake_all or session.holds(keys):
                session.refresh(awaited=bool(stopping))
                routers.add(session.node_id)
            elif affected.all_nodes or session.holds(networks):
                session.endpoints_changed(affected.endpoint_ids, awaited=bool(stopping))
                routers.add(session.node_id)
        if stopping:
            routers |= self._ready_without_session()
            now_s = self._ctx.clock.monotonic()
            self._drains.begin(self.balancers.index, stopping, routers, now_s)
            self._notify_drained()
        return len(woken | routers)

    def _update_nodes(self, commits: Sequence[Commit]) -> None:
        """Close the sessions of removed nodes, and tell the others about changed peers."""
        view = self._ctx.store.view
        changed = {change.id for change in changes_of(commits, "nodes")}
        if any(commit.resync for commit in commits):
            changed.update(view.nodes.by_id())
        if changed:
            self._close_removed()
        absent = absent_nodes(view, changed.union(node.id for node in self._absent))
        history = swarm_history(view) if changed else self._history
        if absent != self._absent or history != self._history:
            self._history = history
            self._absent = absent
            for session in self._sessions.values():
                session.set_peers(absent, history)

    def acknowledge_routes(self, node_id: str, index: int, traffic: Sequence[TaskTraffic]) -> None:
        """Record the store index of a node's routes, and its traffic to tasks that left them."""
        if node_id in self._sessions:
            self._sessions[node_id].routes_index = index
        self._drains.acknowledge(node_id, index)
        self._set_traffic(node_id, traffic)

    def _set_traffic(self, node_id: str, traffic: Sequence[TaskTraffic]) -> None:
        for total in self._drains.set_traffic(node_id, traffic):
            task = self._ctx.store.view.tasks.find(total.task_id)
            if task is not None and (session := self._sessions.get(task.node_id)) is not None:
                session.notify_traffic(total)
        self._notify_drained()

    def _notify_drained(self) -> None:
        for task in self._drains.pop_drained():
            if (session := self._sessions.get(task.node_id)) is not None:
                session.notify_drained(task.id)

    def _ready_without_session(self) -> set[str]:
        """Return ready nodes without a session, which may still use another leader's routes."""
        return {
            node.id
            for node in self._ctx.store.view.nodes
            if node.id not in self._sessions and node.status.state == NODE_STATE_READY
        }

    def _close_removed(self) -> None:
        for session in self._sessions.values():
            if session.node_id not in self._ctx.store.view.nodes:
                session.scope.cancel(
                    PermissionDenied(
                        f"node {session.node_id} was removed from this swarm",
                        remedy="to delete its swarm state, run on that node: swarmpy leave --force",
                    )
                )


def _affects_all(commit: Commit) -> bool:
    return (
        commit.resync
        or not BROADCAST_TABLES.isdisjoint(commit.by_table)
        or any(map(deletes_or_restores_file, commit.of({"kubernetes_objects"})))
        or any(old and new and old.labels != new.labels for _, _, old, new in commit.of({"stacks"}))
        or any(_managers_changed(old, new) for _, _, old, new in commit.of({"nodes"}))
        or any(
            old is None or new is None or old.spec != new.spec
            for _, _, old, new in commit.of({"accounts"})
        )
    )


def _changes_policy_targets(view: View, commits: Sequence[Commit]) -> bool:
    """Return whether other network policies may now apply to a route's backends."""
    return bool(len(view.network_policies) and len(view.routes)) and any(
        view.network_policies.by("stack_id", (new or old).stack_id)
        and not (old and new and old.spec == new.spec)
        for _, _, old, new in changes_of(commits, "services", "load_balancers")
    )


def _has_new_referenced_config(view: View, families: Collection[str]) -> bool:
    """Return whether tasks may have started without one of these configs: a service references it,
    and it has only its first version.
    """
    named = [*view.services.among("file", families), *view.revisions.among("file", families)]
    return any(len(view.configs.by("family", name)) == 1 for name in named)


def _nodes_of(change: RowChange, view: View) -> set[str]:
    """Return the ids of the nodes that a change of a node, volume or service affects."""
    if change.table == "nodes":
        return {change.id}
    if change.table == "services":
        if not _changes_live_tasks(change.old, change.new):
            return set()
        return {task.node_id for task in view.tasks.by("service_id", change.id)}
    rows = list(filter(None, (change.old, change.new)))
    if rows[-1].removing:  # a later volume of its name may be waiting for the removal
        rows += view.volumes.by("name", rows[-1].spec.name)
    return {node_id for row in rows for node_id in row.node_ids}


def _changes_live_tasks(old: Service | None, new: Service | None) -> bool:
    """Return whether a setting has changed that agents apply without a new task."""
    if old is None or new is None:
        return False
    has_new_order = old.spec.container_dependencies != new.spec.container_dependencies
    has_new_reuse = reuse_from_ms(old) != reuse_from_ms(new) or old.spec_version != new.spec_version
    return has_new_order or has_new_reuse or engine_names(old) != engine_names(new)


def _managers_changed(old: Node | None, new: Node | None) -> bool:
    """Return whether a node change alters the list of managers that agents receive."""
    managers = [
        node.manager if node is not None and node.HasField("manager") else None
        for node in (old, new)
    ]
    return managers[0] != managers[1]
