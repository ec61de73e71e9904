"""Explains where the data of a deployment will be, or why that cannot be decided."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import node_name
from swarmpy.core.model.service import is_job
from swarmpy.core.model.standby import (
    failover_after_s,
    fails_over_automatically,
    interval_s,
    is_subvolume,
)
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import (
    POLICY_FIELDS,
    VolumeLookup,
    data_kind,
    describe,
    engine_name,
    has_separate_copies,
    is_bound,
    is_per_node,
    mount_sources,
)
from swarmpy.core.orchestrator.depends_on import is_awaited_to_completion
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.backups.repositories import repository_for
from swarmpy.core.storage.host_paths import PathState, PathUse, keeps_own_model, running_tasks
from swarmpy.core.storage.model import Location, data_of, overlaps
from swarmpy.core.storage.protection import (
    BACKUP_REMEDY,
    name_list,
    no_backup_text,
    quorum_obstacle,
)
from swarmpy.core.storage.standby.choice import failover_obstacle
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.volumes.binding import (
    BINDINGS,
    BindingState,
    VolumeUsers,
    choose,
    concurrency,
    is_plain,
    sharing_obstacle,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import NotFound, WrongState
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_PER_NODE,
    VOLUME_BINDING_SHARED,
    Node,
    Service,
    Volume,
)
from swarmpy.pb.storage_pb2 import ComposeVolume


class Note(NamedTuple):
    text: str
    is_warning: bool = False
    is_listed: bool = True
    """A plan lists it among its notes, and does not warn."""
    is_news: bool = False
    """A deployment lists it too."""


def warning(text: str) -> Note:
    """Return a note that is a warning in a plan too."""
    return Note(text, is_warning=True, is_listed=False)


class PlannedVolume(NamedTuple):
    before: Volume
    after: Volume
    """With the binding that it will get."""
    users: VolumeUsers
    state: BindingState


def _names(nodes: Mapping[str, Node], node_ids: Iterable[str]) -> str:
    return ", ".join(sorted(node_name(nodes.get(key), key) for key in node_ids))


def _choose_copy(what: str, name: str, row: Volume, nodes: Mapping[str, Node]) -> WrongState:
    return WrongState(
        f"{what} has different data on {_names(nodes, row.candidate_node_ids)}",
        remedy=f"choose the copy to use: swarmpy volume reattach {shlex.quote(name)} NODE; the "
        "others are kept",
    )


def volume_errors(one: PlannedVolume) -> Iterator[WrongState]:
    row = one.after
    if row.candidate_node_ids and not (
        row.node_ids or one.before.node_ids or one.before.candidate_node_ids
    ):
        yield _choose_copy(f"volume {row.spec.name}", row.spec.name, row, one.state.nodes)


def path_errors(
    rows: Iterable[Volume],
    state: PathState,
    changed: Mapping[str, Service],
    nodes: Mapping[str, Node],
) -> Iterator[WrongState]:
    """Yield why the `changed` workloads could not start on the planned rows."""
    stored = [user for row in state.rows for user in row.host_path.users]
    for row in rows:
        path, node = row.host_path.path, nodes.get(owner_id(row))
        new = [one for one in row.host_path.users if one.workload in changed and one not in stored]
        if new and row.candidate_node_ids and not row.node_ids:
            error = _choose_copy(describe(row), path, row, nodes)
            other = "; or mount it with :ro, or mark it as shared or disposable in x-swarmpy.data"
            yield WrongState(error.message, remedy=error.remedy + other)
        for user in new if node is not None else ():
            if not matches(user.constraints, node or Node()):
                yield WrongState(
                    f"the data in {path} is on {_names(nodes, row.node_ids)}, where the "
                    f"constraints of {user.workload} do not allow it to run",
                    remedy=f"change the constraints; or stop it, copy {shlex.quote(path)} to an "
                    "eligible node, and deploy again",
                )


def check_constraints(row: Volume, old: Service, new: Service, nodes: Mapping[str, Node]) -> None:
    """Raise WrongState if a service's new constraints exclude the node of its host path."""
    node, name = nodes.get(owner_id(row)), old.spec.name
    sources = {user.source for user in row.host_path.users if user.workload == name}
    if node is None or sources.isdisjoint(mount_sources(new.spec.task)):
        return
    before, after = (matches(one.spec.task.placement.constraints, node) for one in (old, new))
    if before and not after:
        raise WrongState(
            f"the data in {row.host_path.path} is on {_names(nodes, row.node_ids)}, where the new "
            f"constraints of {name} do not allow it to run",
            remedy=f"scale {name} to 0, copy the data to an eligible node, and repeat the command",
        )


def raise_any(errors: Sequence[WrongState]) -> None:
    if len(errors) == 1:
        raise errors[0]
    if errors:
        lines = "".join(f"\n  {error.message}; {error.remedy}" for error in errors)
        raise WrongState(f"{len(errors)} mounts have no usable data:{lines}")


def volume_notes(one: PlannedVolume, *, will_move: bool) -> Iterator[Note]:
    """Yield what a deployment means for a named volume."""
    planned, users, state = one.after, one.users, one.state
    name, nodes = planned.spec.name, state.nodes
    services = ", ".join(sorted(service.spec.name for service in users.services))
    is_new = not (one.before.node_ids or one.before.binding)
    if is_new and name in state.survey.facts:
        yield from _silent_nodes(f"volume {name}", state.survey.of(name, nodes), nodes)
    if (
        not planned.id
        and planned.implicit
        and not (planned.node_ids or planned.binding in BINDINGS.values())
    ):
        text = f"no node has the external volume {name}, so it starts empty; check its name"
        yield warning(text)
    kind = data_kind(planned)
    if (kind.is_pinned or kind.is_per_slot) and users.stated_location() is not Location.NODE:
        yield warning(f"x-swarmpy.data has no effect on volume {name}, whose scope binds it")
    where = _names(nodes, planned.node_ids) or "the node of its first task"
    if will_move:
        yield Note(f"volume {name} moves away from {where}, with {services}")
    elif planned.binding == VOLUME_BINDING_BOUND or (is_new and is_bound(planned)):
        found = ", which already has its data" if is_new and planned.node_ids else ""
        text = f"volume {name} is bound to {where}{found}; {services} will run there"
        if any((concurrency(service) or 0) > 1 for service in users.services):
            text += (
                ", with all replicas; for a copy on each node, set its x-swarmpy to {scope: node}"
            )
        yield Note(text)
    elif has_separate_copies(planned):
        text = f"volume {name} has a separate copy on each node that runs {services}"
        if not (state.is_enabled and is_plain(planned.spec)):
            yield Note(text)
            return
        reason = choose(users, nodes.values(), len(planned.node_ids)).reason
        text += f", because {reason}" if reason else ""
        text += "; set its x-swarmpy.scope to pinned for a single copy, or to node to confirm this"
        is_split = any(concurrency(service) is not None for service in users.deciding())
        yield Note(text, is_warning=is_split and bool(users.writers()))


def outside_writers(
    keys: Collection[str], stack: str, survey: Survey, nodes: Mapping[str, Node]
) -> Iterator[WrongState | Note]:
    """Yield an error if Compose still runs the stack on this data, and warn of other writers."""
    listed: set[str] = set()
    for key in sorted(keys):
        for node_id, facts in sorted(survey.facts.get(key, {}).items()):
            where = _names(nodes, [node_id])
            for name, project in sorted(facts.writers.items())[:3]:
                text = f"container {name} on {where}, which is not a task, still writes to {key}"
                if project != stack:
                    yield warning(f"{text}; both will write at once, unless you stop it")
                    continue
                own = (one for one in facts.compose_volumes if one.project == stack)
                left = [one for one in own if one.name not in listed]
                listed.update(one.name for one in left)
                remedy = f"stop it first: run docker compose down on {where}"
                yield WrongState(text, remedy=remedy + _left_by_compose(left, stack))
                break


def _left_by_compose(volumes: Sequence[ComposeVolume], stack: str) -> str:
    names = name_list(f"{one.container}:{one.target} ({one.name})" for one in volumes)
    return names and (
        f"; the data in its anonymous volumes is not carried over: {names}; to keep one, mount a "
        "new named volume NAME at that path in the file, and before you deploy, copy the data "
        f"with the ID in parentheses: docker run --rm -v ID:/from -v {stack}_NAME:/to busybox "
        "cp -a /from/. /to"
    )


def _silent_nodes(what: str, facts: Collection[str], nodes: Mapping[str, Node]) -> Iterator[Note]:
    if facts and (silent := nodes.keys() - facts):
        where = _names(nodes, silent)
        text = f"cannot tell whether {where} already has data of {what}; any there is not used"
        yield warning(text)


def path_notes(
    uses: Iterable[PathUse], rows: Sequence[Volume], survey: Survey, nodes: Mapping[str, Node]
) -> Iterator[Note]:
    """Yield where the host paths of these mounts are, and who sees another copy."""
    by_row: dict[str, tuple[Volume, list[PathUse]]] = {}
    by_key = {(one.workload, one.source): row for row in rows for one in row.host_path.users}
    for use in uses:
        if (row := by_key.get(use.key)) is not None:
            by_row.setdefault(row.spec.name, (row, []))[1].append(use)
    for row, own in by_row.values():
        path, users = row.host_path.path, ", ".join(sorted({use.key[0] for use in own}))
        volumes = ", ".join(sorted({use.key[1] for use in own if use.key[1][0] != "/"}))
        what = f"{path} (volume {volumes})" if volumes else path
        if row.binding == VOLUME_BINDING_SHARED:
            yield Note(f"{what} is the same on every node, so {users} can run anywhere")
        elif row.binding == VOLUME_BINDING_PER_NODE:
            reason = (
                sharing_obstacle([own[0].workload.service], ()) or "they already run on several"
            )
            text = (
                f"{what} has a separate copy on each node that runs {users}, because {reason}; "
                "a task that changes its node finds other data; to accept that, mark it as "
                "disposable in x-swarmpy.data"
            )
            yield warning(text)
        elif row.binding == VOLUME_BINDING_BOUND:
            yield from _bound_path_notes(what, row, own, by_row.values(), nodes)
            others = (one for one in rows if one.spec.name not in by_row and one.node_ids)
            earlier = {one.node_ids[0] for one in others if overlaps(path, one.host_path.path)}
            if not row.id and (elsewhere := earlier.difference(row.node_ids)):
                yield warning(
                    f"{users} gets a separate copy of {what}; the data that other or earlier "
                    f"services wrote there stays on {_names(nodes, elsewhere)}; to use that, let "
                    "it run on that node"
                )
            if not row.id and not any(use.data.mount.node_ids for use in own):
                yield from _silent_nodes(path, survey.of(path, nodes), nodes)


def _bound_path_notes(
    what: str,
    row: Volume,
    own: Sequence[PathUse],
    others: Iterable[tuple[Volume, Sequence[PathUse]]],
    nodes: Mapping[str, Node],
) -> Iterator[Note]:
    users = ", ".join(sorted({use.key[0] for use in own}))
    where = _names(nodes, row.node_ids) or "the node of its first task"
    if not all(len(use.data.mount.node_ids) == 1 for use in own):  # else the plan for binds says it
        yield Note(f"{what} is kept on {where}; {users} will run there, and wait for that node")
    apart = {
        use.key[0]
        for other, uses in others
        if other is not row and overlaps(row.host_path.path, other.host_path.path)
        if not (row.node_ids and other.node_ids == row.node_ids)
        for use in uses
    }
    elsewhere = {
        use.key[0] for use in own for task in running_tasks(use) if task.node_id not in row.node_ids
    }
    if apart and any(use.data.is_written for use in own):
        text = (
            f"{users} and {', '.join(sorted(apart))} each see a separate copy of {what}, because "
            "they are not on one node; to share it, constrain them to the node that has the data"
        )
        yield warning(text)
    for name in sorted(elsewhere) if row.node_ids else ():
        text = (
            f"{name} sees a separate copy of {what} until it restarts on {where}; if this "
            f"deployment does not change it: swarmpy service update --force {name}"
        )
        yield warning(text)


def unrecorded_path_notes(
    services: Iterable[Service], find: VolumeLookup, is_recorded: bool
) -> Iterator[Note]:
    """Yield a warning for each written host path that cannot keep its tasks on a node."""
    for service in services:
        for data in () if keeps_own_model(service) else data_of(service.spec.task, find):
            if not (data.path and data.is_written and data.location is Location.NODE):
                continue
            reason = "its path is a template" if is_template(data.path) else ""
            if not (is_recorded or data.mount.node_ids):
                reason = "a manager is not connected or runs an older version"
            if reason:
                text = (
                    f"{service.spec.name} can start on another node and find other data in "
                    f"{data.path}, because {reason}; constrain it to one node"
                )
                yield warning(text)


def policy_notes(
    volume: Volume,
    nodes: Collection[Node],
    repositories: Iterable[Repository],
    group: Iterable[Volume] = (),
    users: Sequence[Service] = (),
    *,
    will_move: bool = False,
) -> Iterator[Note]:
    """Yield what a volume's backup and standby settings mean. `group` is its `data_group`."""
    spec = volume.spec
    fields = " and ".join(field for field in POLICY_FIELDS if spec.HasField(field))
    is_used = volume.node_ids or any(concurrency(one) != 0 for one in users)
    if fields and (volume.binding == VOLUME_BINDING_PER_NODE or (is_per_node(volume) and is_used)):
        text = (
            f"volume {spec.name} gets no {fields}, because each node has its own copy; set its "
            "x-swarmpy.scope to pinned"
        )
        yield Note(text, is_warning=True)
        return
    if spec.HasField("backup"):
        yield _backup_note(volume, repositories)
    if volume.node_ids and spec.HasField("standby") != is_subvolume(volume):
        yield Note(f"volume {spec.name} is copied to its new storage, and its tasks restart once")
    if not spec.HasField("standby"):
        return
    rules = [rule for user in users for rule in all_constraints(user.spec.task)]
    if len(nodes) < 2:
        text = f"volume {spec.name} gets no standby copy until a second node joins"
        yield Note(text, is_warning=True)
    elif all(node.id in (*volume.node_ids, *volume.candidate_node_ids) for node in nodes):
        yield warning(
            f"volume {spec.name} gets no standby copy, because every other node has other data "
            f"under its name; if that can be lost, run there: docker volume rm "
            f"{engine_name(volume)}"
        )
    elif problem := failover_obstacle(group):  # a host path is also among the rules
        text = f"volume {spec.name} gets a standby copy, but {problem.error}; {problem.remedy}"
        yield warning(text)
    elif text := constrained_standby(volume, rules, nodes):
        yield warning(text)
    else:
        yield Note(_standby_text(volume))
    bound = [node for node in nodes if node.id in volume.node_ids and not will_move]
    sources = bound or [node for node in nodes if matches(rules, node)]
    if len(nodes) > 1 and (obstacle := quorum_obstacle(sources, nodes)):
        condition = "" if bound else ", if it is placed on a manager"
        yield warning(f"volume {spec.name}{condition}: {'; '.join(obstacle)}")


def command_notes(volume: Volume, stack: Collection[Service]) -> Iterator[Note]:
    """Warn if a backup command could run in several of a stack's services, and names none."""
    command, specs = volume.spec.backup.command, [one.spec for one in stack]
    names = sorted(
        one.spec.name
        for one in (stack if command.args and not command.service else ())
        if volume.spec.name in mount_sources(one.spec.task) and concurrency(one) != 0
        if not (is_job(one) or is_awaited_to_completion(one, specs))
    )
    if len(names) > 1:
        yield warning(
            f"volume {volume.spec.name} is not backed up while {' and '.join(names)} mount it; set "
            "backup.service to the one that runs the command"
        )


def constrained_standby(volume: Volume, rules: Sequence[str], nodes: Collection[Node]) -> str:
    """Return a warning if the constraints of a volume's users leave no node for its standby."""
    if not volume.spec.HasField("standby") or len(nodes) < 2:
        return ""
    if sum(matches(rules, node) for node in nodes) > 1:
        return ""
    return (
        f"volume {volume.spec.name} gets no usable standby copy, because no second node meets the "
        "constraints of its services; remove them, or let another node meet them"
    )


def no_backup_notes(before: Collection[str], after: Collection[str]) -> Iterator[Note]:
    """Yield one line for the data without a copy. The arguments are results of `unprotected`."""
    if after:
        is_news = any(name not in before for name in after)
        yield Note(f"{no_backup_text(after)}; {BACKUP_REMEDY}", is_news=is_news)


def _backup_note(volume: Volume, repositories: Iterable[Repository]) -> Note:
    name, policy = volume.spec.name, volume.spec.backup
    try:
        repository = repository_for(volume, repositories)
    except NotFound as error:
        text = f"volume {name} is not backed up: {error.message}; {error.remedy}"
        return Note(text, is_warning=True)
    what = f"the output of {policy.command.args[0]} for " if policy.command.args else ""
    kept = "" if policy.HasField("keep") else "; without backup.keep, no snapshot is ever removed"
    if repository.append_only:
        kept = "; the repository is append-only, so backup.keep has no effect"
    text = f"{what}volume {name} is backed up to {repository.name} ({policy.schedule}){kept}"
    return Note(text)


def _standby_text(volume: Volume) -> str:
    policy, name = volume.spec.standby, volume.spec.name
    when = f"with swarmpy volume failover {name}"
    if fails_over_automatically(volume):
        when = f"after its node has been silent for {failover_after_s(policy):g} s"
    return (
        f"volume {name} is copied to a standby node every {interval_s(policy):g} s, and fails over "
        f"{when}; if its node is lost, so are the writes after the last copy"
    )
