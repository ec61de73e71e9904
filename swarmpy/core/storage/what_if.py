"""Predicts what the permanent loss of a node costs, with the functions that would recover from it.

The commands are in this order, because each step needs the ones before it:

1. Regain a leader, or remove the node.
2. Restore or give up the volumes that do not fail over. Tasks need all their volumes on one node,
   so these would keep the others from failing over.
3. Fail over.

If failovers are all that the tasks need, they come before the removal. `status`, `why` and errors
have no steps of their own for a lost node; they print these, or refer to them.
"""

import shlex
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from functools import partial

from swarmpy.core.cluster.reboot import forecast_reboot
from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.events import format_utc_time, node_display_name
from swarmpy.core.model.node import is_down, keeps_quorum
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.standby import failover_after_s
from swarmpy.core.model.task import is_live, occupies_slot
from swarmpy.core.model.volumes import (
    follows_tasks,
    has_identity,
    host_path_remedy,
    is_bound,
    is_derived,
    volume_uses,
)
from swarmpy.core.orchestrator.stop_first import is_at_most_one
from swarmpy.core.stack.forecast import ClusterSnapshot, forecast
from swarmpy.core.storage import anonymous, protection
from swarmpy.core.storage.backups.repositories import local_path, shown_location
from swarmpy.core.storage.leases.decision import Silence, failover_obstacle
from swarmpy.core.storage.protection import ANONYMOUS, HOST_PATH, PER_NODE, NodeData
from swarmpy.core.storage.recovery.surviving_data import (
    SurvivingVolume,
    has_one_copy,
    removed_workers,
)
from swarmpy.core.storage.recovery.volume_restore import choose_node
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.volumes.archive_node import restore_node
from swarmpy.core.storage.volumes.failover import begin_failover, plan_unplanned
from swarmpy.core.storage.volumes.move_plan import ClusterState, plan_move, tasks_with, volumes_with
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.relocation import plan_relocation
from swarmpy.errors import CannotBePlaced, InUse, SwarmPyError
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.leases_pb2 import WitnessedLease
from swarmpy.pb.objects_pb2 import Node, Service, Volume
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_DOWN
from swarmpy.pb.what_if_pb2 import (
    DataCopy,
    DrainForecast,
    LostData,
    NodeLoss,
    OnlyCopy,
    UnplaceableTasks,
)


@dataclass(frozen=True, slots=True)
class LossState:
    cluster: ClusterState
    managers: Collection[str]
    reachable: Collection[str]
    workloads: Sequence[Service]
    """The services, and the cron jobs in that form."""
    users_of: Callable[[Volume], Iterable[Service]]
    repositories: Sequence[Repository]
    images: Sequence[PushedImage]
    survey: Survey
    """With the facts about the directories of repositories."""


def what_if(
    node: Node, state: LossState, planned: Sequence[Node] = (), *, move_volumes: bool = False
) -> NodeLoss:
    """Return the cost of losing a node and its disks now. No argument is changed."""
    loss = _Recovery(node, state).result()
    loss.drain.SetInParent()
    drained = sorted({one.id for one in (node, *planned)})
    loss.drain.MergeFrom(_forecast_drain(drained, state, move_volumes=move_volumes))
    if planned:
        loss.reboot.CopyFrom(forecast_reboot(node, state.cluster, move_volumes=move_volumes))
    return loss


def _command(*words: str) -> str:
    return shlex.join(("swarmpy", *words))


class _Recovery:
    def __init__(self, node: Node, state: LossState) -> None:
        cluster = state.cluster
        self._node, self._state = node, state
        self._loss = NodeLoss(node=node_display_name(node), at_ms=cluster.now_ms)
        self._loss.keeps_quorum = keeps_quorum(state.managers, set(state.reachable) - {node.id})
        self._has_manager = bool(set(state.managers) - {node.id})
        self._repositories = {row.name: row for row in state.repositories if self._outlives(row)}
        tasks, find = cluster.tasks_on(node.id), cluster.find_volume
        self._data = protection.data_on(node.id, cluster.volumes, state.workloads, tasks, find)
        self._host = self._choose_host()
        gone = {node.id} if self._loss.keeps_quorum else {*state.managers} - {self._host.id}
        nodes = {key: _as_down(row) if key in gone else row for key, row in cluster.nodes.items()}
        self._after = replace(cluster, nodes=nodes)
        self._remaining = {key: deepcopy(row) for key, row in nodes.items() if key not in gone}
        if not self._has_manager and self._host.id:
            promoted = self._remaining[self._host.id]
            promoted.spec.role = NODE_ROLE_MANAGER
            promoted.manager.SetInParent()
        self._regains_leader = self._has_manager or self._state_backup() is not None
        self._new_nodes: dict[str, list[str]] = {}
        """Volume id -> its `node_ids` after the commands so far."""
        self._recovered = _with_volumes_on(self._new_nodes, self._after)

    def result(self) -> NodeLoss:
        loss = self._loss
        if not loss.keeps_quorum:
            loss.commands.extend(self._leader_commands())
        entries = [(one, self._entry(one)) for one in self._data]
        rows = [(one.row, entry) for one, entry in entries if one.row and one.kind != PER_NODE]
        for row, entry in rows:
            self._choose_copy(row, entry)
        for row, entry in rows:
            if entry.recovery != "failover":
                self._recover_alone(row, entry)
        for row, entry in rows:
            if entry.recovery == "failover":
                self._fail_over(row, entry)
        for _, entry in entries:
            entry.remedy = entry.remedy if entry.copies else protection.BACKUP_REMEDY
        loss.data.extend(entry for _, entry in entries)
        loss.notes.extend(self._data_notes())
        if loss.keeps_quorum and self._node.id in self._after.nodes:
            self._add_removal()
        if self._regains_leader and self._host.id:
            loss.replace_command = self._replace_command(self._node)
        loss.only_copies.extend(self._only_copies())
        loss.unplaceable.extend(
            _unplaceable([self._node.id], self._recovered, self._remaining.values(), self._state)
        )
        return loss

    # --- the swarm

    def _outlives(self, repository: Repository) -> bool:
        """Return False for a directory on the node's own disk, even if others mount it."""
        path, nodes = local_path(repository.access.location), self._state.cluster.nodes
        facts = self._state.survey.of(path, nodes) if path else {}
        found = {key: one for key, one in facts.items() if one.state == PATH_STATE_PRESENT}
        if not found:
            return not path or (self._node.id in facts and len(nodes) > 1)
        return [key for key, one in found.items() if not one.shared] != [self._node.id]

    def _choose_host(self) -> Node:
        """Return where a swarm without quorum is recovered.

        That is where most standby copies are, and then where most services have their data.
        """
        state, lost_id = self._state, self._node.id
        standbys = Counter(one.row.standby.node_id for one in self._data if one.row)
        ids = state.managers if self._has_manager else state.cluster.nodes
        nodes = (state.cluster.nodes[key] for key in ids if key in state.cluster.nodes)
        return min(
            (
                node
                for node in nodes
                if node.id != lost_id and (self._has_manager or not is_down(node))
            ),
            key=lambda node: (
                is_down(node),
                -standbys[node.id],
                -len(self._services_with_data_on(node)),
                node_display_name(node),
            ),
            default=Node(),
        )

    def _services_with_data_on(self, node: Node) -> set[str]:
        state = self._state
        rows = (row for row in state.cluster.volumes if node.id in row.node_ids and is_bound(row))
        awaited = (row for row in rows if not _starts_without(row))
        return {user.spec.name for row in awaited for user in state.users_of(row)}

    def _state_backup(self) -> Repository | None:
        saved = (row for row in self._repositories.values() if row.state_backup.snapshot_id)
        return max(saved, key=lambda row: row.state_backup.snapshot_at_ms, default=None)

    def _reference(self, node: Node) -> str:
        """A host that has joined again shares its name with its former node."""
        name = node_display_name(node)
        others = (row for row in self._after.nodes.values() if row.id != node.id)
        return node.id if name in map(node_display_name, others) else name

    def _add_removal(self) -> None:
        loss, name = self._loss, self._reference(self._node)
        removal = [_command("node", "rm", "--force", name)]
        if self._node.id in self._state.managers:
            removal.insert(0, _command("node", "demote", name))
        only_fails_over = all("failover" in entry.recovery for entry in loss.data)
        blocks_slots = any(map(is_at_most_one, self._after.tasks_on(self._node.id)))
        if only_fails_over and not blocks_slots:
            loss.commands.extend(removal)
        else:
            loss.commands[:] = [*removal, *loss.commands]

    def _leader_commands(self) -> Iterator[str]:
        loss = self._loss
        loss.commands_host = node_display_name(self._host) if self._host.id else ""
        if self._has_manager:
            loss.notes.append("the recovery removes all other managers")
            yield _command("init", "--force-new-cluster")
        elif (repository := self._state_backup()) is None:
            loss.notes.append(
                "no repository elsewhere has a backup of the swarm's state, so its services and "
                "secrets are lost unless you have a file from swarmpy backup; add a repository "
                "with swarmpy repository add, or use three managers"
            )
        else:
            options = ("--env-file", "CREDENTIALS_FILE") if repository.access.environment else ()
            location = shown_location(repository.access.location)
            yield _command("restore", "--repository", location, *options)
            kept = self._kept_workers()
            loss.notes.extend(self._restore_notes(repository, kept))
            if self._awaits_former_manager({*kept, self._host.id}):
                name = node_display_name(self._node)
                loss.notes.append(f"the data on other hosts waits until node rm gives {name} up")
                yield _command("node", "rm", name)

    def _kept_workers(self) -> set[str]:
        """Return the workers that stay in the swarm when it is restored on the chosen host."""
        others = (node for node in self._remaining.values() if node.id != self._host.id)
        running = {node.id for node in others if not is_down(node)}
        rows = filter(has_one_copy, self._state.cluster.volumes)
        volumes = [SurvivingVolume(row, owner_id(row)) for row in rows]
        return running - removed_workers(running, self._host.id, volumes).keys()

    def _awaits_former_manager(self, survivor_ids: Collection[str]) -> bool:
        """Return whether a surviving volume could have moved to the lost node after the backup."""
        rows = (row for row in self._state.cluster.volumes if owner_id(row) in survivor_ids)
        return any(has_identity(row) and not row.removing for row in rows)

    def _restore_notes(self, repository: Repository, kept: Collection[str]) -> Iterator[str]:
        saved = format_utc_time(repository.state_backup.snapshot_at_ms)
        yield f"stacks and secrets return to their backup of {saved}; repeat any later deployment"
        yield "the restore asks for the recovery key, and exits with 1 if a volume is not back"
        workers = [node for node in self._remaining.values() if node.id != self._host.id]
        for node in sorted(workers, key=node_display_name):
            if node.id not in kept:
                yield self._removed_worker_note(node)

    def _removed_worker_note(self, node: Node) -> str:
        removal = f"the restore also removes {node_display_name(node)}, which stops its tasks"
        command = self._replace_command(node)
        services = ", ".join(sorted(self._services_with_data_on(node)))
        if services and self._host.id:
            return f"{removal}; {services} will be down until you run: {command}"
        return f"{removal}; add it again: {command}"

    def _replace_command(self, node: Node) -> str:
        return _command("machine", "add", "--replace", self._reference(node), "USER@HOST")

    # --- data

    def _data_notes(self) -> Iterator[str]:
        unrecovered = [entry for entry in self._loss.data if entry.recovery == "none"]
        if any(entry.commands for entry in unrecovered):
            yield (
                "volume rm --force lets tasks start without their data; if you have an archive of "
                "a volume, use swarmpy volume restore NAME FILE instead"
            )
        if any(entry.kind == HOST_PATH for entry in unrecovered):
            yield (
                "if you have your own copy of a directory, put it at the same path on another "
                "node, and run swarmpy volume reattach PATH NODE"
            )

    def _entry(self, data: NodeData) -> LostData:
        row = data.row
        is_used = row is not None and not row.anonymous.superseded
        users = {user.spec.name for user in self._state.users_of(row)} if row and is_used else set()
        services = sorted(users | data.workloads)
        return LostData(name=data.name, kind=data.kind, services=services, recovery="none")

    def _choose_copy(self, row: Volume, entry: LostData) -> None:
        """List the copies of a volume, and decide which one its recovery uses."""
        standby, backup = self._standby(row), self._backup(row)
        if standby is not None and standby.is_usable:
            entry.recovery = "failover" if self._has_manager else "restore"
            if self._is_automatic(row):
                entry.recovery = "automatic-failover"
            elif all(map(self._prefers_backup, volumes_with(row, self._with_standbys(row)))):
                entry.recovery = "restore"
        elif standby is not None and self._awaits_constraints(row):
            failover = _command("volume", "failover", "--force", row.spec.name)
            entry.remedy = f"let {standby.where} run its tasks, and then run {failover}"
            if backup is not None and backup.is_usable:
                backup.is_usable, backup.obstacle = False, "it would replace the newer standby copy"
        elif backup is not None and backup.is_usable:
            entry.recovery = "restore"
        if (
            backup
            and backup.is_usable
            and "failover" in entry.recovery
            and self._prefers_backup(row)
        ):
            backup.is_usable, backup.obstacle = False, "the failover uses the standby copy"
        copies = filter(None, (standby, backup))
        entry.copies.extend(sorted(copies, key=lambda copy: -copy.taken_at_ms))

    def _awaits_constraints(self, row: Volume) -> bool:
        """Return whether no node could run its tasks, so that an older backup would not help."""
        if not self._has_manager or self._prefers_backup(row):
            return False
        try:
            choose_node(row, None, replace(self._after, nodes=self._remaining))
        except SwarmPyError as error:
            return isinstance(error, CannotBePlaced)
        return False

    def _prefers_backup(self, row: Volume) -> bool:
        backup = self._backup(row)
        return bool(
            backup and backup.is_usable and backup.taken_at_ms > row.standby.snapshot.taken_at_ms
        )

    def _with_standbys(self, row: Volume) -> ClusterState:
        """Return the state in which a volume fails over, after the steps for the other lost data.

        By then, its tasks' directories are restored on the standby. Volumes without a copy there
        no longer matter.
        """
        standby_id = row.standby.node_id
        group = volumes_with(row, self._after)
        directories = {one.id for one in group if self._is_restorable_directory(one)}

        def find(name: str) -> Volume | None:
            other = self._after.find_volume(name)
            if other is None or not is_bound(other) or self._node.id not in other.node_ids:
                return other
            if other.standby.snapshot.id and other.standby.node_id == standby_id:
                return other
            if other.id not in directories:
                return None
            restored = deepcopy(other)
            restored.node_ids[:] = [standby_id]
            return restored

        nodes = self._remaining if directories else self._after.nodes  # a restore needs the removal
        return replace(self._after, nodes=nodes, find_volume=find)

    def _is_restorable_directory(self, row: Volume) -> bool:
        if protection.kind_of(row) != HOST_PATH:
            return False
        backup = self._backup(row)
        return backup is not None and backup.is_usable

    def _standby(self, row: Volume) -> DataCopy | None:
        status, obstacle = row.standby, ""
        if not status.snapshot.id:
            return None
        if self._has_manager:
            try:
                plan_unplanned(row, self._with_standbys(row))
            except SwarmPyError as error:
                obstacle = error.message
        elif self._state_backup() is None:
            obstacle = "no manager is left, and the swarm's state has no backup"
        elif status.node_id != self._host.id:
            obstacle = "a restore of the swarm uses only the standby copies on its own host"
        return _copy(
            "standby", self._after.name_of(status.node_id), status.snapshot.taken_at_ms, obstacle
        )

    def _backup(self, row: Volume) -> DataCopy | None:
        status, obstacle = row.backup, ""
        if not status.snapshot_id:
            return None
        if status.repository not in self._repositories:
            is_known = any(one.name == status.repository for one in self._state.repositories)
            obstacle = f"the repository {'is lost with the node' if is_known else 'was removed'}"
        elif row.spec.backup.command.args:
            download = _command("volume", "restore", row.spec.name, "--output", "FILE")
            obstacle = (
                f"it is a command's output, which you must load yourself; get it with {download}"
            )
        elif _starts_without(row):
            obstacle = (
                "its task starts without it; get the files with swarmpy volume restore --into"
            )
        elif not self._regains_leader:
            obstacle = "no manager is left, and the swarm's state has no backup"
        elif self._has_manager:
            try:
                self._restore_node(row, self._after)
            except SwarmPyError as error:
                obstacle = error.message
        taken_at_ms = status.snapshot_at_ms
        if is_in_future(taken_at_ms, self._after.now_ms):
            # Its clock was ahead. It must not rank above a later standby copy.
            taken_at_ms = min(status.finished_at_ms, self._after.now_ms)
        return _copy("backup", status.repository, taken_at_ms, obstacle)

    def _restore_node(self, row: Volume, state: ClusterState) -> Node:
        """If no node can run its tasks, `--node` still returns the data."""
        try:
            return choose_node(row, None, replace(state, nodes=self._remaining))
        except CannotBePlaced:
            return restore_node(row, self._remaining, None, has_constraints=False)

    def _is_automatic(self, row: Volume) -> bool:
        after, after_s = self._after, failover_after_s(row.spec.standby)
        silence = Silence(after_s, WitnessedLease(silent_s=after_s))
        due_ms = after.now_ms + round(after_s * 1000)
        if not self._loss.keeps_quorum or failover_obstacle(row, silence, after.nodes, due_ms):
            return False
        try:
            begin_failover(row, after, "")
        except SwarmPyError:
            return False
        self._loss.wait_s = max(self._loss.wait_s, after_s)
        return True

    def _recover_alone(self, row: Volume, entry: LostData) -> None:
        name = row.spec.name
        if entry.recovery == "automatic-failover":
            self._new_nodes[row.id] = [row.standby.node_id]
        elif entry.recovery == "restore" and not self._has_manager:
            self._new_nodes[row.id] = [self._host.id] if self._host.id else []
            entry.commands.append(next(one for one in self._loss.commands if " restore " in one))
        elif entry.recovery == "restore":
            node = self._standby_of_group(row) or self._restore_node(row, self._recovered)
            self._new_nodes[row.id] = [node.id]
            where = ("--repository", row.backup.repository, "--node", self._reference(node))
            self._add(entry, "volume", "restore", name, *where)
        elif self._may_start_empty(row, entry):
            self._new_nodes[row.id] = []
            self._add(entry, "volume", "rm", "--force", name)
            if remedy := host_path_remedy(row.spec):
                self._loss.notes.append(f"{name}: {remedy}")
        elif holders := sorted(map(self._after.name_of, self._other_holders(row))):
            reattach = _command("volume", "reattach", name, "NODE")
            self._loss.notes.append(f"if the copy on {' or '.join(holders)} is current: {reattach}")

    def _standby_of_group(self, row: Volume) -> Node | None:
        """Return the node to which the other volumes of the same tasks can fail over."""
        others = (one for one in volumes_with(row, self._after) if one.id != row.id)
        usable = (one for one in others if (copy := self._standby(one)) and copy.is_usable)
        return next((self._after.nodes[one.standby.node_id] for one in usable), None)

    def _may_start_empty(self, row: Volume, entry: LostData) -> bool:
        """No command deletes a copy on another node, or passes over a usable backup."""
        is_restorable = (
            row.backup.repository in self._repositories and not row.spec.backup.command.args
        )
        has_copy = is_restorable or bool(row.standby.snapshot.id or self._other_holders(row))
        is_awaited = not _starts_without(row) and bool(entry.services)
        return is_awaited and not has_copy and self._regains_leader

    def _other_holders(self, row: Volume) -> set[str]:
        """Return the nodes with data under the volume's name, such as a host that joined again."""
        return self._remaining.keys() & row.candidate_node_ids

    def _fail_over(self, row: Volume, entry: LostData) -> None:
        group = volumes_with(row, self._with_standbys(row))
        self._new_nodes[row.id] = [row.standby.node_id]
        name = min(one.spec.name for one in group if not is_derived(one))
        self._add(entry, "volume", "failover", "--force", name)

    def _add(self, entry: LostData, *words: str) -> None:
        entry.commands.append(command := _command(*words))
        if command not in self._loss.commands:
            self._loss.commands.append(command)

    # --- everything else

    def _only_copies(self) -> Iterator[OnlyCopy]:
        node_id, saved = self._node.id, self._state_backup()
        for image in self._state.images:
            is_saved = saved is not None and not self._has_manager  # the restore returns it
            if not (image.superseded or is_saved) and self._is_only_holder(image.node_ids):
                remedy = f"push it again, or deploy {image.namespace} again if that builds it"
                yield OnlyCopy(kind="image", name=image.name, remedy=remedy)
        for row in self._after.volumes:
            name, status = row.spec.name, row.standby
            if status.node_id == node_id and status.snapshot.id and not row.removing:
                remedy = "another node gets a new copy, if one can run the volume's tasks"
                yield OnlyCopy(kind="standby", name=name, remedy=remedy)
            elif any(one.node_id == node_id and not one.obsolete for one in status.diverged):
                remedy = "save what you need from its diverged copy; see swarmpy status"
                yield OnlyCopy(kind="standby", name=name, remedy=remedy)
        for repository in self._state.repositories:
            if repository.name not in self._repositories:
                remedy = "add one on other storage with swarmpy repository add"
                yield OnlyCopy(kind="repository", name=repository.name, remedy=remedy)

    def _is_only_holder(self, node_ids: Iterable[str]) -> bool:
        return self._after.nodes.keys() & node_ids == {self._node.id}


def _forecast_drain(
    node_ids: Sequence[str], state: LossState, *, move_volumes: bool
) -> DrainForecast:
    """Unlike a loss, a drain keeps the managers, and moves plain volumes with their tasks."""
    cluster = state.cluster
    others = [row for row in cluster.nodes.values() if row.id not in node_ids]
    new_nodes: dict[str, list[str]] = {}
    moving, blocked = set[str](), []
    planner = partial(plan_move, force=True) if move_volumes else plan_relocation
    for row in cluster.volumes:
        may_move = is_bound(row) if move_volumes else follows_tasks(row)
        if may_move and set(row.node_ids).intersection(node_ids) and row.id not in new_nodes:
            try:
                plan = planner(row, others, cluster)
            except InUse:  # it moves when its backup has ended, or is moving already
                new_nodes[row.id] = []
            except SwarmPyError:
                blocked.append(row.spec.name)
            else:
                new_nodes.update((one.id, [plan.target_id]) for one in plan.volumes)
                moving.update(task.service_name for task in tasks_with(plan.volumes, cluster))
    found = _unplaceable(node_ids, _with_volumes_on(new_nodes, cluster), others, state)
    waiting = [one for one in found if one.service not in moving]
    return DrainForecast(unplaceable=waiting, blocked_volumes=blocked)


def _with_volumes_on(new_nodes: Mapping[str, list[str]], cluster: ClusterState) -> ClusterState:
    """Return a state that looks up `node_ids` in `new_nodes`, by volume id, at each use."""

    def find(name: str) -> Volume | None:
        row = cluster.find_volume(name)
        if row is not None and row.id in new_nodes:
            row = deepcopy(row)
            row.node_ids[:] = new_nodes[row.id]
        return row

    return replace(cluster, find_volume=find)


def _unplaceable(
    node_ids: Sequence[str], after: ClusterState, remaining: Iterable[Node], state: LossState
) -> Iterator[UnplaceableTasks]:
    tasks = (
        task for key in node_ids for task in after.tasks_on(key) if task.slot and is_live(task)
    )
    lost = {task.id: task for task in tasks if occupies_slot(task)}
    counts = Counter(task.service_id for task in lost.values())
    tied_to_node = {
        task.service_id
        for task in lost.values()
        if any(use.node_id in node_ids for use in volume_uses(task, after.find_volume))
    }
    services = [after.services[key] for key in counts if key in after.services]
    by_name = {row.spec.name: row for row in services if not is_one_off(row)}
    cluster = ClusterSnapshot(
        list(remaining),
        [task for task in after.tasks if task.id not in lost],
        after.context,
        after.now_ms,
        after.find_volume,
        users_of=state.users_of,
    )
    for one in forecast((by_name[name] for name in sorted(by_name)), cluster):
        pending = one.started + one.replaced - sum(one.nodes.values())
        if count := min(pending, counts[by_name[one.service].id]):
            is_tied = by_name[one.service].id in tied_to_node
            reason = "its data cannot leave that node" if is_tied else one.reason
            yield UnplaceableTasks(service=one.service, count=count, reason=reason)


def _as_down(node: Node) -> Node:
    down = deepcopy(node)
    down.status.state = NODE_STATE_DOWN
    return down


def _starts_without(row: Volume) -> bool:
    is_awaited = anonymous.is_awaited(row) and not row.anonymous.optional
    return protection.kind_of(row) == ANONYMOUS and not is_awaited


def _copy(kind: str, where: str, taken_at_ms: int, obstacle: str) -> DataCopy:
    return DataCopy(
        kind=kind, where=where, taken_at_ms=taken_at_ms, is_usable=not obstacle, obstacle=obstacle
    )
