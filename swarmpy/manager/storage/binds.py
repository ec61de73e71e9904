"""Asks the nodes about a stack's bind sources and devices, has them create new sources, and records
where those are.

The decisions are in core/storage/binds.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from swarmpy.core.auth.pod_security import may_inspect, runs_host_processes
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue.binds import DIRECTORY_KEPT
from swarmpy.core.model.binds import bind_mounts, project_root
from swarmpy.core.model.events import node_name
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.volumes import VolumeLookup, path_key
from swarmpy.core.release.history import is_good
from swarmpy.core.stack.forecast import ClusterSnapshot
from swarmpy.core.storage.binds.deployed import describe_deployed
from swarmpy.core.storage.binds.devices import device_paths, with_devices
from swarmpy.core.storage.binds.directories import Directory, recorded, unrecorded, with_records
from swarmpy.core.storage.binds.follow import Follower
from swarmpy.core.storage.binds.plan import BindPlan, plan_binds
from swarmpy.core.storage.binds.sources import paths_to_inspect, sources_of, workloads_of
from swarmpy.core.storage.binds.state import BindState
from swarmpy.errors import Conflict, WrongState
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.auth.namespaces import planned_stack
from swarmpy.manager.auth.pod_security import enforced_level
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.stack_revisions import history
from swarmpy.manager.queries.selectors import planned_colocation, scheduling_context
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.binds_pb2 import BindSource, PathState
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.pb.specs_pb2 import StackSpec, TaskSpec
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def needs_plan(spec: StackSpec, described: Sequence[BindSource]) -> bool:
    """Return whether a deployment has to call `inspect_and_plan`."""
    return bool(sources_of(spec, described)) or any(with_devices(spec))


def deployed_sources(view: View, spec: StackSpec) -> list[BindSource]:
    """Describe the bind sources for a client that sends none, so that the stack keeps them."""
    if not any(any(bind_mounts(one.task)) for one in workloads_of(spec).values()):
        return []
    deployed, _ = _deployed(view, spec.name)
    names = {one.name for one in recorded(view.nodes, spec.name)}
    return describe_deployed(spec, deployed, names, view.secrets.find)


def may_use_host_paths(view: View, name: str) -> bool:
    """Return whether the caller may mount, and so learn about, any host path in this stack."""
    stack = next(iter(view.stacks.by("name", name)), Stack())
    return not enforced_level(view, stack, is_administrator=caller_may(view, EVERYTHING))


async def inspect_and_plan(
    ctx: ManagerContext,
    broker: StorageBroker,
    spec: StackSpec,
    described: Sequence[BindSource],
    find_volume: VolumeLookup,
    *,
    file: StackSpec | None,
) -> BindPlan:
    """Return the plan for the bind mounts of a valid spec. Raises as `plan_binds`.

    `find_volume` knows where the stack's existing data is. `file` is as in `BindState`.
    """
    view, at_ms = ctx.store.view, ctx.now_ms
    allows_host_paths = may_use_host_paths(view, spec.name)
    nodes = {node.id: node for node in view.nodes if not runs_host_processes(node)}
    if not nodes:
        return BindPlan(spec)  # the process runtime ignores bind mounts, and says so
    deployed, started = _deployed(view, spec.name)
    root = project_root(planned_stack(view, spec.name))
    wanted = {one.path for one in recorded(nodes.values(), spec.name)}
    wanted.update(paths_to_inspect(sources_of(spec, described, root=root), deployed))
    wanted.update(path for *_, one in with_devices(spec) for path in device_paths(one))
    if not allows_host_paths:
        wanted = {path for path in wanted if may_inspect(path, root)}
    asked = set(nodes) if wanted else set()
    paths: dict[str, Mapping[str, PathState.ValueType]] = {key: {} for key in nodes.keys() - asked}
    paths |= await broker.inspect_paths([nodes[key] for key in sorted(asked)], sorted(wanted))
    state = BindState(
        nodes,
        paths,
        deployed,
        started,
        root,
        allows_host_paths,
        host_paths=view.volumes.by("kind", "host_path"),
        file=file,
        anonymous_volumes=view.volumes.by("kind", "anonymous"),
        find_secret=view.secrets.find,
    )
    cluster = ClusterSnapshot(
        list(view.nodes),
        list(view.tasks),
        scheduling_context(view),
        ctx.now_ms,
        find_volume,
        stack=planned_colocation(view, spec),
    )
    plan = plan_binds(spec, described, state, cluster)
    followers = [Follower(source, plan, state) for source in plan.located]
    followers += [Follower(x, plan, state, travels=True) for x in plan.replaced]
    reports = await broker.compare_files([(one.query, one.node_ids) for one in followers])
    for follower, found in zip(followers, reports, strict=True):
        follower.finish(found, is_described=any(x.path == follower.source.path for x in described))
    return replace(plan, at_ms=at_ms)


async def create_paths(view: View, broker: StorageBroker, plan: BindPlan) -> None:
    """Create the plan's directories. Raises WrongState if a node fails to."""
    new_paths = {node_id: list(paths.values()) for node_id, paths in plan.create.items()}
    for node_id, report in sorted((await broker.create_paths(new_paths)).items()):
        if report.errors:
            raise WrongState(
                f"cannot create the source of a bind mount on "
                f"{node_name(view.nodes.find(node_id), node_id)}: {report.errors[0]}",
                remedy="check the node and its disk, and deploy again; the stack has not changed",
            )


def record_directories(
    tx: Transaction, stack: str, plan: BindPlan | None, removed_ids: Iterable[str]
) -> set[Directory]:
    """Store and return a stack's directories: those of a plan, and those of removed services."""
    view = tx.view
    for name, _, mount in (use for one in (plan.located if plan else ()) for use in one.uses):
        row = volume_finder(view)(path_key(name, mount.source))
        move = (row or Volume()).move
        if plan and move.source_node_id in mount.node_ids and move.switched_at_ms >= plan.at_ms:
            raise Conflict(f"{mount.source} has just moved to another node", remedy="deploy again")
    stored = recorded(view.nodes, stack)
    directories = set(stored if plan is None else plan.directories)
    for service in map(view.services.get, removed_ids):
        tasks = view.tasks.by("service_id", service.id)
        nodes = (view.nodes.find(task.node_id) for task in tasks if task.status.started_at_ms)
        node_ids = {node.id for node in nodes if node and not runs_host_processes(node)}
        directories.update(unrecorded(service.spec, node_ids, stored | directories))
    digests = {} if plan is None else plan.digests
    changed = (stored ^ directories) | {one for one in directories if one.name in digests}
    for node_id in sorted({one.node_id for one in changed}):
        if node := view.nodes.find(node_id):
            with tx.nodes.edit(node_id) as edited:
                del edited.bind_directories[:]
                edited.bind_directories.extend(with_records(node, stack, directories, digests))
    return directories


def removal_notes(view: View, directories: Collection[Directory]) -> list[Finding]:
    """Return a note for each path that stays on the nodes when its stack is removed."""
    names: dict[str, set[str]] = {}
    for node_id, path, _ in directories:
        names.setdefault(path, set()).add(node_name(view.nodes.find(node_id), node_id))
    return [DIRECTORY_KEPT(path, nodes=", ".join(sorted(names[path]))) for path in sorted(names)]


def _deployed(view: View, stack: str) -> tuple[dict[str, TaskSpec], set[str]]:
    """Return a stack's task templates by name, and the sources that tasks have started with."""
    deployed: dict[str, TaskSpec] = {}
    started: list[TaskSpec] = []
    for stack_id in (row.id for row in view.stacks.by("name", stack)):
        for cron_job in view.cron_jobs.by("stack_id", stack_id):
            deployed[cron_job.spec.name] = cron_job.spec.job.task
        for service in view.services.by("stack_id", stack_id):
            if not (service.cron_job_id or is_one_off(service)):
                deployed[service.spec.name] = service.spec.task
            tasks = view.tasks.by("service_id", service.id)
            started += (task.spec for task in tasks if task.status.started_at_ms)
        # Rejected tasks displace the started ones from a service's history.
        for revision in filter(is_good, history(view, stack_id)):
            started += (workload.task for workload in workloads_of(revision.spec).values())
    return deployed, {mount.source for spec in started for mount in bind_mounts(spec)}
