"""Explains where the data of a deployment will be, or why that cannot be decided."""

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from swarmpy.core.findings.catalogue import protection, storage
from swarmpy.core.findings.finding import demoted, is_risk
from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import node_name
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.service import is_job, rules_of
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
    is_derived,
    is_per_node,
    mount_sources,
)
from swarmpy.core.orchestrator.depends_on import is_awaited_to_completion
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.storage.backups.repositories import repository_for
from swarmpy.core.storage.host_paths import PathState, PathUse, keeps_own_model, running_tasks
from swarmpy.core.storage.model import Location, data_of, overlaps
from swarmpy.core.storage.protection import (
    name_list,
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
from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_PER_NODE,
    VOLUME_BINDING_SHARED,
    Node,
    Service,
    Volume,
)
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import ComposeVolume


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


def volume_notes(one: PlannedVolume, *, will_move: bool) -> Iterator[Finding]:
    """Yield what a deployment means for a named volume."""
    planned, users, state = one.after, one.users, one.state
    name, nodes = planned.spec.name, state.nodes
    services = ", ".join(sorted(service.spec.name for service in users.services))
    is_new = not (one.before.node_ids or one.before.binding)
    facts = state.survey.of(name, nodes) if name in state.survey.facts else {}
    if is_new:
        yield from _silent_nodes(name, facts, nodes)
    is_new_external = planned.implicit and not planned.id
    has_location = bool(planned.node_ids) or planned.binding in BINDINGS.values()
    # An empty volume binds nothing to its node, but it shows that the name is right.
    exists_empty = any(found.state == PATH_STATE_EMPTY for found in facts.values())
    if is_new_external and not (has_location or exists_empty):
        yield storage.EXTERNAL_VOLUME_MISSING(name)
    scope = data_kind(planned)
    if (scope.is_pinned or scope.is_per_slot) and users.stated_location() is not Location.NODE:
        yield storage.DATA_POLICY_IGNORED(name)
    where = _names(nodes, planned.node_ids) or "the node of its first task"
    if will_move:
        yield storage.VOLUME_MOVES(name, nodes_text=where, services=services)
    elif planned.binding == VOLUME_BINDING_BOUND or (is_new and is_bound(planned)):
        found = ", which already has its data" if is_new and planned.node_ids else ""
        has_replicas = any((concurrency(service) or 0) > 1 for service in users.services)
        kind = storage.REPLICAS_SHARE_NODE if has_replicas else storage.VOLUME_BOUND
        bound = kind(name, services=services, nodes_text=where + found)
        yield _location_note(demoted(bound, unless=bool(found) or has_replicas), nodes)
    elif has_separate_copies(planned):
        is_chosen = state.is_enabled and is_plain(planned.spec)
        reason = choose(users, nodes.values(), len(planned.node_ids)).reason if is_chosen else ""
        is_split = is_chosen and any(concurrency(one) is not None for one in users.deciding())
        kind = storage.VOLUME_SPLIT if is_split and users.writers() else storage.VOLUME_PER_NODE
        copies = kind(name, services=services, reason_text=reason and f", because {reason}")
        yield _location_note(copies, nodes)


def _location_note(finding: Finding, nodes: Collection[str]) -> Finding:
    """Make a note about the location of data verbose if the swarm has only one node."""
    return demoted(finding, unless=len(nodes) > 1 or is_risk(finding))


def outside_writers(
    keys: Collection[str], stack: str, survey: Survey, nodes: Mapping[str, Node]
) -> Iterator[WrongState | Finding]:
    """Yield an error if Compose still runs the stack on this data, and warn of other writers."""
    listed: set[str] = set()
    for key in sorted(keys):
        for node_id, facts in sorted(survey.facts.get(key, {}).items()):
            where = _names(nodes, [node_id])
            for name, project in sorted(facts.writers.items())[:3]:
                text = f"container {name} on {where}, which is not a task, still writes to {key}"
                if project != stack:
                    yield storage.OUTSIDE_WRITER(key, container=name, node=where)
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


def kept_volume_notes(
    stack: str, rows: Iterable[Volume], nodes: Mapping[str, Node]
) -> Iterator[Finding]:
    """Say where a removed stack's named volumes are, unless Compose finds them in any case."""
    for row in rows:
        name, actual = row.spec.name, engine_name(row)
        if row.removing or is_derived(row) or row.HasField("claim") or not row.node_ids:
            continue
        if actual != name or len(nodes) > 1 or row.HasField("move"):
            key, where = name.removeprefix(f"{stack}_"), _names(nodes, row.node_ids)
            yield storage.VOLUME_KEPT(name, nodes=where, key=key, name=actual)
        if is_subvolume(row):
            yield storage.VOLUME_KEPT_IN_POOL(name, name=actual)


def _silent_nodes(key: str, facts: Collection[str], nodes: Mapping[str, Node]) -> Iterator[Finding]:
    if facts and (silent := nodes.keys() - facts):
        where, what = _names(nodes, silent), key if key.startswith("/") else f"volume {key}"
        yield storage.NODES_NOT_SURVEYED(key, nodes=where, source_text=what)


def path_notes(
    uses: Iterable[PathUse], rows: Sequence[Volume], survey: Survey, nodes: Mapping[str, Node]
) -> Iterator[Finding]:
    """Yield where the host paths of these mounts are, and who sees another copy."""
    by_row: dict[str, tuple[Volume, list[PathUse]]] = {}
    by_key = {(one.workload, one.source): row for row in rows for one in row.host_path.users}
    for use in uses:
        if (row := by_key.get(use.key)) is not None:
            by_row.setdefault(row.spec.name, (row, []))[1].append(use)
    for row, own in by_row.values():
        path, users = row.host_path.path, sorted({use.key[0] for use in own})
        volumes = ", ".join(sorted({use.key[1] for use in own if use.key[1][0] != "/"}))
        what = f"{path} (volume {volumes})" if volumes else path
        if row.binding == VOLUME_BINDING_SHARED:
            yield _location_note(storage.PATH_SHARED(*users, path=path, path_text=what), nodes)
        elif row.binding == VOLUME_BINDING_PER_NODE:
            reason = (
                sharing_obstacle([own[0].workload.service], ()) or "they already run on several"
            )
            yield storage.PATH_SPLIT(*users, path=path, path_text=what, reason_text=reason)
        elif row.binding == VOLUME_BINDING_BOUND:
            yield from _bound_path_notes(what, row, own, by_row.values(), nodes)
            others = (one for one in rows if one.spec.name not in by_row and one.node_ids)
            earlier = {one.node_ids[0] for one in others if overlaps(path, one.host_path.path)}
            if not row.id and (elsewhere := earlier.difference(row.node_ids)):
                yield storage.PATH_DATA_ELSEWHERE(
                    *users, path=path, path_text=what, nodes=_names(nodes, elsewhere)
                )
            if not row.id and not any(use.data.mount.node_ids for use in own):
                yield from _silent_nodes(path, survey.of(path, nodes), nodes)


def _bound_path_notes(
    what: str,
    row: Volume,
    own: Sequence[PathUse],
    others: Iterable[tuple[Volume, Sequence[PathUse]]],
    nodes: Mapping[str, Node],
) -> Iterator[Finding]:
    path, users = row.host_path.path, sorted({use.key[0] for use in own})
    where = _names(nodes, row.node_ids) or "the node of its first task"
    if not all(len(use.data.mount.node_ids) == 1 for use in own):  # else the plan for binds says it
        bound = storage.PATH_BOUND(*users, path=path, path_text=what, nodes_text=where)
        yield _location_note(bound, nodes)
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
        yield storage.PATH_NOT_SHARED(
            *users, path=path, others=", ".join(sorted(apart)), path_text=what
        )
    for name in sorted(elsewhere) if row.node_ids else ():
        yield storage.PATH_AWAITS_RESTART(name, path=path, path_text=what, nodes=where)


def unrecorded_path_notes(services: Iterable[Service], find: VolumeLookup) -> Iterator[Finding]:
    """Yield a warning for each written host path that cannot keep its tasks on a node."""
    for service in services:
        for data in () if keeps_own_model(service) else data_of(service.spec.task, find):
            if not (data.path and data.is_written and data.location is Location.NODE):
                continue
            if is_template(data.path):
                reason = "its path is a template"
                yield storage.PATH_NOT_BOUND(service.spec.name, path=data.path, reason_text=reason)


def _declared_anonymous(users: Iterable[Service]) -> Iterator[Volume]:
    """Yield a row for each anonymous volume in the file for which a single replica would wait."""
    for user in users:
        if concurrency(user) != 1 or rules_of(user.spec).is_kubernetes:
            continue
        for data in data_of(user.spec.task):
            if data.is_written and not data.key:
                path = mount_path(data.mount.target)
                row = Volume(spec=VolumeSpec(name=f"{user.spec.name}:{path}"))
                row.anonymous.target = path
                yield row


def policy_notes(
    volume: Volume,
    nodes: Collection[Node],
    repositories: Iterable[Repository],
    group: Iterable[Volume] = (),
    users: Sequence[Service] = (),
    *,
    will_move: bool = False,
) -> Iterator[Finding]:
    """Yield what a volume's backup and standby settings mean. `group` is its `data_group`."""
    spec = volume.spec
    fields = " and ".join(field for field in POLICY_FIELDS if spec.HasField(field))
    is_used = volume.node_ids or any(concurrency(one) != 0 for one in users)
    if fields and (volume.binding == VOLUME_BINDING_PER_NODE or (is_per_node(volume) and is_used)):
        yield protection.PER_NODE_UNPROTECTED(spec.name, settings=fields)
        return
    if spec.HasField("backup"):
        yield _backup_note(volume, repositories)
    if volume.node_ids and spec.HasField("standby") != is_subvolume(volume):
        yield protection.VOLUME_CONVERTED(spec.name)
    if not spec.HasField("standby"):
        return
    rules = [rule for user in users for rule in all_constraints(user.spec.task)]
    if len(nodes) < 2:
        yield protection.STANDBY_NEEDS_NODE(spec.name)
    elif all(node.id in (*volume.node_ids, *volume.candidate_node_ids) for node in nodes):
        yield protection.STANDBY_NAME_TAKEN(spec.name, engine_name=engine_name(volume))
    # A host path is also among the rules.
    elif problem := failover_obstacle((*group, *_declared_anonymous(users))):
        yield protection.FAILOVER_NEEDS_OTHER_DATA(
            spec.name, reason_text=problem.error, remedy_text=problem.remedy
        )
    elif finding := constrained_standby(volume, rules, nodes):
        yield finding
    else:
        yield _standby_note(volume)
    bound = [node for node in nodes if node.id in volume.node_ids and not will_move]
    sources = bound or [node for node in nodes if matches(rules, node)]
    if len(nodes) > 1 and (obstacle := quorum_obstacle(sources, nodes)):
        condition = "" if bound else ", if it is placed on a manager"
        yield protection.FAILOVER_NEEDS_QUORUM(
            spec.name, condition_text=condition, reason_text=obstacle[0], remedy_text=obstacle[1]
        )


def command_notes(volume: Volume, stack: Collection[Service]) -> Iterator[Finding]:
    """Warn if a backup command names no service, and several or none of a stack could run it."""
    command, specs = volume.spec.backup.command, [one.spec for one in stack]
    candidates = stack if command.args and not command.service else ()
    users = [one for one in candidates if volume.spec.name in mount_sources(one.spec.task)]
    lasting = [one for one in users if not (is_job(one) or is_awaited_to_completion(one, specs))]
    names = sorted(one.spec.name for one in lasting if concurrency(one) != 0)
    if users and not lasting:
        yield protection.BACKUP_SERVICE_MISSING(volume.spec.name)
    if len(names) > 1:
        yield protection.BACKUP_SERVICE_AMBIGUOUS(volume.spec.name, services=" and ".join(names))


def constrained_standby(
    volume: Volume, rules: Sequence[str], nodes: Collection[Node]
) -> Finding | None:
    """Return a warning if the constraints of a volume's users leave no node for its standby."""
    if not volume.spec.HasField("standby") or len(nodes) < 2:
        return None
    if sum(matches(rules, node) for node in nodes) > 1:
        return None
    return protection.STANDBY_CONSTRAINED(volume.spec.name)


def no_backup_notes(before: Collection[str], after: Collection[str]) -> Iterator[Finding]:
    """Yield one line for the data without a copy. Both are results of `without_backup`."""
    if after:
        is_news = any(name not in before for name in after)
        yield demoted(protection.DATA_UNPROTECTED(*sorted(after)), unless=is_news)


def _backup_note(volume: Volume, repositories: Iterable[Repository]) -> Finding:
    name, policy = volume.spec.name, volume.spec.backup
    try:
        repository = repository_for(volume, repositories)
    except NotFound as error:
        return protection.BACKUP_NEEDS_REPOSITORY(
            name, repository=policy.repository, reason_text=error.message, remedy_text=error.remedy
        )
    what = f"the output of {policy.command.args[0]} for " if policy.command.args else ""
    kept = "" if policy.HasField("keep") else "; without backup.keep, no snapshot is ever removed"
    if repository.append_only:
        kept = "; the repository is append-only, so backup.keep has no effect"
    return protection.BACKUP_PLANNED(
        name,
        command_text=what,
        repository=repository.name,
        schedule=policy.schedule,
        retention_text=kept,
    )


def _standby_note(volume: Volume) -> Finding:
    policy, name = volume.spec.standby, volume.spec.name
    when = f"with swarmpy volume failover {name}"
    if fails_over_automatically(volume):
        when = f"after its node has been silent for {failover_after_s(policy):g} s"
    return protection.STANDBY_PLANNED(
        name, interval_s=format(interval_s(policy), "g"), when_text=when
    )
