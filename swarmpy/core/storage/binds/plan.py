"""Plans a stack's bind mounts. `stack plan` and `stack deploy` both call `plan_binds`.

A directory is created only here, by a deployment, and never by a task. One that vanishes later
therefore stops its tasks from starting, and is not replaced by an empty one.
"""

import shlex
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from swarmpy.core.auth.pod_security import BASELINE, bind_errors, may_inspect
from swarmpy.core.findings.catalogue import binds
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.binds import (
    DIRECTORY_KEY,
    PROJECT_FILE_LABEL,
    bind_mounts,
    is_below,
    root_of,
    without_files,
)
from swarmpy.core.model.pod import all_containers
from swarmpy.core.stack.forecast import ClusterSnapshot
from swarmpy.core.storage.binds.absent import has_placeholder, use_placeholder, why_not_created
from swarmpy.core.storage.binds.deployed import content_of
from swarmpy.core.storage.binds.devices import locate_devices
from swarmpy.core.storage.binds.directories import Directory, is_data, recorded
from swarmpy.core.storage.binds.permissions import are_equivalent, remove_shared_write_bits
from swarmpy.core.storage.binds.placement import NodeChooser
from swarmpy.core.storage.binds.resolve import (
    OnNodes,
    Placeholder,
    Travels,
    is_global,
    require_response,
    resolve,
)
from swarmpy.core.storage.binds.sources import Source, sources_of, workloads_of
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.binds.tree import is_directory, with_directories
from swarmpy.core.storage.volumes.binding import concurrency, sharing_obstacle
from swarmpy.errors import InvalidInput, PermissionDenied, SwarmPyError
from swarmpy.pb.binds_pb2 import BindSource, FileTree, NewPath
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference


@dataclass(frozen=True, slots=True)
class BindPlan:
    spec: StackSpec
    """The spec to deploy."""
    create: dict[str, dict[str, NewPath]] = field(default_factory=dict)
    """Node id -> the paths that it must create first, parents before their children."""
    findings: list[Finding] = field(default_factory=list)
    directories: set[Directory] = field(default_factory=set)
    """The stack's bind directories after the deployment, including those of removed services."""
    digests: dict[str, str] = field(default_factory=dict)
    """Source name -> `Source.digest`, where that differs from the recorded one."""
    located: list[Source] = field(default_factory=list)
    """The sources that stay bind mounts. follow.py completes the plan for them."""
    replaced: list[Source] = field(default_factory=list)
    """The sources that travel, and that had a directory before."""
    unwritten: set[str] = field(default_factory=set)
    """The directories that hold the project's files, and no data."""
    at_ms: int = 0
    """When the deployed mounts were read. A later move makes their nodes outdated."""


def plan_binds(
    spec: StackSpec, described: Iterable[BindSource], state: BindState, cluster: ClusterSnapshot
) -> BindPlan:
    """Return what becomes of the bind mounts and devices of a valid spec.

    Raises:
        SwarmPyError: one error for all mounts that cannot work. Its class is that of the first,
            as in `resolve`, or PermissionDenied for a host path that pod security forbids.
    """
    plan = BindPlan(StackSpec(), directories=recorded(state.nodes.values(), spec.name))
    plan.spec.CopyFrom(spec)
    workloads = workloads_of(plan.spec)
    sources = sources_of(plan.spec, described, state.file, state.root)
    on_nodes: list[tuple[Source, OnNodes]] = []
    errors: dict[str, SwarmPyError] = {}
    for source in sources:
        with _collecting(errors, source):
            match resolve(source, workloads, state):
                case Travels():
                    _add_secret(plan, source, state)
                    if state.holders(source.stable_path):
                        plan.replaced.append(source)
                case Placeholder():
                    _add_placeholders(plan, source, state)
                case OnNodes() as case:
                    on_nodes.append((source, case))
    # The reasons depend on the sources of all mounts, which the locator changes.
    reasons = {x.path: why_not_created(x, case.path, workloads, state) for x, case in on_nodes}
    plan.findings.extend(locate_devices(plan.spec, state, cluster.tasks))
    locator = _Locator(plan, workloads, state, NodeChooser(workloads, state, cluster), reasons)
    # Existing data restricts the nodes first, so that new directories are created beside it.
    unplaced: dict[str, list[str]] = {}
    for source, case in on_nodes:
        with _collecting(errors, source):
            unplaced[source.path] = locator.use_existing(source, case)
    for source, case in on_nodes:
        with _collecting(errors, source):
            if names := unplaced.get(source.path):
                locator.create(source, case, names)
            locator.reject_if_missing(source)
            locator.describe(source, case)
    _raise_all([*errors.values(), *_forbidden(plan.spec, state, errors)])
    plan.located.extend(source for source, _ in on_nodes)
    mounted = {source.uses[0].mount.source for source, _ in on_nodes}
    plan.directories.difference_update(
        [
            one
            for one in plan.directories
            if one.path not in mounted and one.node_id in state.lacking(one.path)
        ]
    )
    return plan


def without_node_ids(spec: StackSpec) -> StackSpec:
    """Return the spec to keep for a rollback, which finds the nodes of its sources again."""
    copy = StackSpec()
    copy.CopyFrom(spec)
    for workload in workloads_of(copy).values():
        for mount in bind_mounts(workload.task):
            mount.ClearField("node_ids")
        for container in all_containers(workload.task):
            container.ClearField("device_node_ids")
    return copy


@contextmanager
def _collecting(errors: dict[str, SwarmPyError], source: Source) -> Iterator[None]:
    try:
        yield
    except SwarmPyError as error:
        errors.setdefault(source.path, error)


def _forbidden(spec: StackSpec, state: BindState, failed: Container[str]) -> Iterator[SwarmPyError]:
    """Yield an error for each new mount that admission would refuse, one workload at a time."""
    workloads = {} if state.allows_host_paths else workloads_of(spec)
    mounts = [(name, one) for name in workloads for one in bind_mounts(workloads[name].task)]
    for name, mount in mounts:
        deployed = bind_mounts(state.deployed.get(name, TaskSpec()))
        if mount.source not in failed and without_files(mount) not in map(without_files, deployed):
            for error in bind_errors(mount, state.root, (one for _, one in mounts)):
                message = f'{name} violates PodSecurity "{BASELINE}:latest": {error.message}'
                yield PermissionDenied(message, remedy=error.remedy)


def _raise_all(errors: Sequence[SwarmPyError]) -> None:
    lines = dict.fromkeys(f"\n- {one.message}\n  hint: {one.remedy}" for one in errors)
    if len(lines) > 1:
        raise type(errors[0])(f"{len(lines)} bind mounts cannot work:{''.join(lines)}")
    if errors:
        raise errors[0]


def _add_secret(plan: BindPlan, source: Source, state: BindState) -> None:
    """Replace the mounts of a project file by references to a secret with its content."""
    secret = plan.spec.secrets.add(
        name=source.secret_name, labels={PROJECT_FILE_LABEL: source.name}
    )
    references = {name: FileReference(name=secret.name) for name in source.workloads}
    if is_directory(source.project.content):
        # The modes of a directory are in its secret, so they change for all workloads together.
        tree = _read_only_copy(plan, source, state, state.references_to(secret.name).keys())
        secret.entries[DIRECTORY_KEY] = tree.SerializeToString(deterministic=True)
        for reference in references.values():
            reference.key = DIRECTORY_KEY
    else:
        secret.data = source.project.content.entries[0].data
        for name, reference in references.items():
            [file] = _read_only_copy(plan, source, state, [name]).entries
            reference.uid, reference.gid = file.uid, file.gid
            reference.mode, reference.no_permissions = file.mode, not file.mode
    plan.findings.append(binds.PROJECT_FILE_SENT(source.name, secret=secret.name))
    if source.is_writable:
        warning = binds.PROJECT_FILE_READ_ONLY(source.name)
        if source.can_seed:  # it is marked already
            warning.remedy = f"it becomes writable {binds.WITH_NEXT_UPDATE}"
        plan.findings.append(warning)
    for name, container, mount in source.uses:
        references[name].target = mount.target
        container.secrets.append(references[name])
        container.mounts.remove(mount)


def _read_only_copy(
    plan: BindPlan, source: Source, state: BindState, names: Collection[str]
) -> FileTree:
    """Return what these workloads mount: their deployed copy of a source, if it is equivalent.

    A copy that 0.7 has deployed keeps its write bits until all these workloads restart anyway.
    """
    tree = with_directories(source.project.content, source.mount_points())
    references = state.references_to(source.secret_name)
    # Workloads usually share a version, which is compared only once.
    versions = {references[name].id: references[name] for name in names if name in references}
    for reference in versions.values():
        secret = state.find_secret(reference.id)
        if secret is None or not are_equivalent(deployed := content_of(secret, reference), tree):
            continue
        workloads = workloads_of(plan.spec)
        remaining = (name for name in names if name in workloads)
        if all(state.task_restarts_anyway(name, workloads[name].task) for name in remaining):
            remove_shared_write_bits(deployed)
        return deployed
    remove_shared_write_bits(tree)
    return tree


def _add_placeholders(plan: BindPlan, source: Source, state: BindState) -> None:
    is_file = source.looks_like_file
    running = (use for use in source.uses if use.workload in state.deployed)
    is_new = not all(has_placeholder(use, state) for use in running)
    for use in source.uses:
        risk = binds.SOURCE_ABSENT(source.name, effect=use_placeholder(use, is_file=is_file))
        plan.findings.append(demoted(risk, unless=is_new))


@dataclass(frozen=True, slots=True)
class _Locator:
    """Sets the path and the nodes of each mount that stays a bind mount."""

    plan: BindPlan
    workloads: Mapping[str, ServiceSpec]
    state: BindState
    chooser: NodeChooser
    why_not_created: Mapping[str, str]
    """By `Source.path`: why a workload whose nodes lack it gets no new one. Empty if it does."""

    def use_existing(self, source: Source, case: OnNodes) -> list[str]:
        """Restrict workloads to the nodes that have the source. Return those that found none."""
        unplaced = []
        for name in source.workloads:
            node_ids = self._existing_nodes(source, case.path, name)
            self._mount(source, name, case.path, node_ids or ())
            if node_ids is None:
                unplaced.append(name)
        return unplaced

    def _existing_nodes(self, source: Source, path: str, name: str) -> Iterable[str] | None:
        """Return the nodes to restrict a workload to: none for any, and None if none has it."""
        state, spec = self.state, self.workloads[name]
        eligible = state.eligible(spec)
        holders = state.holders(path) & eligible
        deployed = next((one for one in state.mounts_in_use(name) if one.source == path), None)
        recorded = {state.recorded_node(name, path)} & holders
        if deployed is not None:
            # Any change would restart the tasks, and another node's path may be an empty one.
            is_reattached = deployed.node_ids and recorded.difference(deployed.node_ids)
            if is_reattached or not deployed.node_ids or eligible.intersection(deployed.node_ids):
                return recorded if is_reattached else deployed.node_ids
            if state.with_data(path).intersection(deployed.node_ids):
                holders &= state.with_data(path)
            if not holders:
                self._reject_excluded(source, path, name, state.nodes.keys() & deployed.node_ids)
                return deployed.node_ids
        is_relative_data = source.is_writable and bool(source.project.name)
        is_stable = path == source.stable_path
        if is_global(spec):
            return None if eligible & state.lacking(path) or not holders else ()
        if not holders:
            earlier = state.directories_of(source) if source.project.name else ()
            excluded = state.with_data(path).intersection(one.node_id for one in earlier)
            excluded = state.holders(path) if is_stable else excluded
            self._reject_excluded(source, path, name, excluded)
            return None
        if is_relative_data and not self._obstacle(name):
            holders = holders & state.with_data(path) or holders
            holders = holders & recorded or holders
            if is_stable:
                holders = self.chooser.candidates(name, holders)
                return [self.chooser.choose(name, holders) or min(holders)]
        is_restricted = is_relative_data or is_stable or eligible & state.lacking(path)
        return sorted(holders) if is_restricted else ()

    def _reject_excluded(self, source: Source, path: str, name: str, nodes: Iterable[str]) -> None:
        if where := self.state.names(nodes):
            raise InvalidInput(
                f"the data of {source.name} is on {where}, where the constraints of {name} do not "
                "allow it to run",
                remedy=f"change the constraints, or copy {shlex.quote(path)} to an eligible node",
            )

    def create(self, source: Source, case: OnNodes, names: list[str]) -> None:
        """Plan the creation of a source for these workloads, if that is safe."""
        if self.why_not_created[source.path]:
            self._follow_parent(source, case, names)
            return
        state = self.state
        eligible = {name: state.eligible(self.workloads[name]) for name in names}
        unable = state.unable(case.path)
        if any(one & unable for one in eligible.values()):
            return
        if not state.allows_host_paths and root_of(case.path) != source.root:
            return
        usable = {}
        for name in names:
            require_response(source, eligible[name], state)
            is_spread = bool(self._obstacle(name))
            usable[name] = (
                eligible[name] if is_spread else self.chooser.candidates(name, eligible[name])
            )
        path = self._new_path(source, case, usable)
        # Workloads with a single node go first, because the others follow them.
        for name in sorted(names, key=lambda name: len(usable[name])):
            node_ids = usable[name]
            if not self._obstacle(name):
                node_ids = self.chooser.candidates(name, node_ids)
                chosen = {self.chooser.choose(name, node_ids)} - {""}
                # An only candidate gets it even without room, so the task starts once it fits.
                node_ids = node_ids if len(node_ids) == 1 else chosen
            for node_id in node_ids - state.holders(path):
                new = NewPath(path=path, content=_first_content(source))
                self.plan.create.setdefault(node_id, {})[path] = new
            self._mount(source, name, path, () if is_global(self.workloads[name]) else node_ids)

    def _follow_parent(self, source: Source, case: OnNodes, names: list[str]) -> None:
        """Await a file or socket where the project's directory that contains it is mounted."""
        if self.state.has_existed(case.path) or len(names) < len(source.workloads):
            return
        mounts = (one for spec in self.workloads.values() for one in bind_mounts(spec.task))
        if any(is_below(source.stable_path, one.source) for one in mounts):
            for name in names:
                self._mount(source, name, source.stable_path, ())

    def _new_path(self, source: Source, case: OnNodes, usable: dict[str, set[str]]) -> str:
        """Return where to create a source. For a path in the project, also reduce `usable`."""
        is_in_use = any(self.state.holders(case.path) & nodes for nodes in usable.values())
        is_shared = len(usable) < len(source.workloads)
        if not source.stable_path or case.path != source.path or is_in_use or is_shared:
            return case.path
        hosts = self.state.holders(source.project.compose_file)
        for name, nodes in usable.items():
            if not (nodes <= hosts if self._obstacle(name) else self._suits(name, nodes, hosts)):
                return source.stable_path
        for nodes in usable.values():
            nodes.intersection_update(hosts)
        return source.path

    def _suits(self, name: str, nodes: set[str], hosts: set[str]) -> bool:
        """Return whether one of the `hosts` is usable, unless only other nodes can run a task."""
        if not nodes & hosts:
            return False
        return bool(
            self.chooser.choose(name, nodes & hosts) or not self.chooser.choose(name, nodes)
        )

    def _obstacle(self, name: str) -> str:
        """Return why the tasks of a workload cannot share a node, or ""."""
        spec = ServiceSpec()
        spec.CopyFrom(self.workloads[name])
        spec.name = name
        return sharing_obstacle([Service(spec=spec)], ())

    def _mount(self, source: Source, name: str, path: str, node_ids: Iterable[str]) -> None:
        state = self.state
        for use in source.uses:
            if use.workload == name:
                if not state.allows_host_paths and path == source.stable_path:
                    # Only the deployment creates it, but a change would restart running tasks.
                    use.mount.create &= any(one.create for one in state.in_use.get(path, ()))
                use.mount.source = path
                use.mount.node_ids[:] = sorted(node_ids) or sorted(use.mount.node_ids)

    def reject_if_missing(self, source: Source) -> None:
        """Raise InvalidInput if a deployed workload gets a new source that all its nodes lack."""
        state, reason = self.state, self.why_not_created[source.path]
        for name, _, mount in source.uses:
            path, eligible = mount.source, state.eligible(self.workloads[name])
            is_new = name in state.deployed and all(
                one.source != path for one in bind_mounts(state.deployed[name])
            )
            is_created = mount.create or any(path in paths for paths in self.plan.create.values())
            is_missing = eligible and eligible <= state.lacking(path) and not is_created
            has_tasks = concurrency(Service(spec=self.workloads[name])) != 0
            if is_new and is_missing and has_tasks and reason:
                raise InvalidInput(
                    f"{path} is missing on {state.names(eligible)}, so {name} cannot start; "
                    f"{reason}",
                    remedy="correct the path, or create it on a node; the stack has not changed",
                )

    def describe(self, source: Source, case: OnNodes) -> None:
        """Add the note about a source, and a warning for the tasks that will not find it."""
        state, path = self.state, source.uses[0].mount.source
        self.plan.findings.extend(case.findings)
        if not (state.allows_host_paths or may_inspect(path, source.root)):
            return
        created = {key for key, paths in self.plan.create.items() if path in paths}
        allowed = {
            use.workload: set(use.mount.node_ids) or state.eligible(self.workloads[use.workload])
            for use in source.uses
        }
        nodes = set[str]().union(*allowed.values())
        having = nodes & (state.holders(path) | created)
        restricted = sorted({use.workload for use in source.uses if use.mount.node_ids})
        in_use = list(map(without_files, state.in_use.get(path, ())))
        is_new = bool(created) or any(without_files(x.mount) not in in_use for x in source.uses)
        if having and (created or restricted or source.project.name):
            at = "" if path == source.name else f" at {path}"
            what = f"is created{at}" if created else f"is used as it exists{at}"
            what += " with the project's files" if created and source.can_seed else ""
            stays = f"; {', '.join(restricted)} will run there" if restricted else ""
            note = binds.BIND_SOURCE_LOCATED(
                source.name,
                path=path,
                state_text=what,
                nodes=state.names(having),
                services_text=stays,
            )
            self.plan.findings.append(demoted(note, unless=is_new and len(state.nodes) > 1))
        if omitting := nodes & state.omitting(path):
            note = binds.MOUNT_OMITTED(path, nodes=state.names(omitting))
            self.plan.findings.append(demoted(note, unless=is_new))
        if created and not source.is_writable:
            self.plan.findings.append(binds.READ_ONLY_SOURCE_EMPTY(source.name))
        if created and len(having) > 1:
            reason = next(filter(None, map(self._obstacle, source.workloads)), "")
            self.plan.findings.append(
                binds.DIRECTORY_SPLIT(
                    source.name,
                    nodes=state.names(having),
                    reason_text=reason or "its services cannot share a node",
                )
            )
        if path == source.stable_path and (unused := state.with_data(path) - nodes):
            risk = binds.OTHER_COPIES_UNUSED(path, nodes=state.names(unused))
            self.plan.findings.append(demoted(risk, unless=is_new))
        if not all(use.mount.create for use in source.uses):
            self._warn_if_missing(source, allowed, having)
        if having and is_data(source):
            self._record(source, path, nodes, having, is_created=bool(created))

    def _record(
        self, source: Source, path: str, nodes: set[str], having: set[str], *, is_created: bool
    ) -> None:
        """Record a source's directories, and warn about the earlier ones that they replace."""
        state, directories = self.state, self.plan.directories
        earlier = {one for one in directories if one.name in {source.name, path}}
        if is_created:
            unnamed = (one for one in directories if one.name == one.path)
            earlier.update(one for one in unnamed if source.may_be_at(one.path))
        for node_id, old, _ in sorted(earlier):
            is_used = old == path and node_id in nodes
            # The other nodes may have the same file system at an absolute path.
            is_shared = old == path and not (is_created or source.project.name)
            is_reported = old == source.stable_path and node_id in state.with_data(old)
            is_empty = node_id in state.holders(old) - state.with_data(old)
            if node_id in state.lacking(old):
                if is_created:
                    self.plan.findings.append(
                        binds.DIRECTORY_STARTS_EMPTY(
                            source.name, previous=old, node=state.names([node_id]), path=path
                        )
                    )
            elif not (is_used or is_shared or is_reported or is_empty):
                risk = binds.EARLIER_DIRECTORY_UNUSED(
                    source.name, previous=old, nodes=state.names([node_id]), path=path
                )
                self.plan.findings.append(risk)
        kept = {one.node_id for one in earlier if one.path == path} & nodes
        directories -= earlier
        if source.project.name or any(use.mount.node_ids for use in source.uses):
            directories.update(Directory(key, path, source.name) for key in having | kept)

    def _warn_if_missing(
        self, source: Source, allowed: Mapping[str, set[str]], having: set[str]
    ) -> None:
        state, path = self.state, source.uses[0].mount.source
        nodes = set[str]().union(*allowed.values())
        missing = (nodes & state.lacking(path)) | (nodes - state.nodes.keys())
        missing -= having
        if not having and not state.has_existed(path) and (unable := nodes & state.unable(path)):
            if source.project.name or missing:
                self.plan.findings.append(
                    binds.BIND_SOURCE_UNCHECKED(source.name, nodes=state.names(unable), path=path)
                )
        elif missing or not nodes:
            names = [name for name, ids in allowed.items() if ids & missing or not ids]
            reason = self._why_missing(source, names)
            self.plan.findings.append(
                binds.BIND_SOURCE_MISSING(
                    *names, path=path, nodes=state.names(missing) or "all nodes", reason_text=reason
                )
            )

    def _why_missing(self, source: Source, names: Iterable[str]) -> str:
        if reason := self.why_not_created[source.path]:
            return reason
        if self.state.has_existed(source.uses[0].mount.source):
            return "a directory is created only by its first deployment"
        obstacle = next(filter(None, map(self.chooser.obstacle, names)), "")
        cause = f" ({obstacle})" if obstacle else ""
        return f"no node can run the tasks now{cause}, so deploy again when one can"


def _first_content(source: Source) -> FileTree:
    """Return a seed, or else the source without its placeholders."""
    entries = source.project.content.entries
    return FileTree(
        entries=[one for one in entries if source.can_seed or one.directory or not one.path],
        kinds=source.project.content.kinds if source.can_seed else None,
    )
