"""Completes a plan with the project's files for the bind directories that follow it.

The files are a secret that the mount refers to. So an edit is an ordinary update, and any earlier
version of a service names its own files. The node decides again when it starts a task.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from swarmpy.core.findings.catalogue import binds
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.binds import DIRECTORY_KEY, PROJECT_FILE_LABEL, bind_mounts, stack_of
from swarmpy.core.model.pod import mount_path
from swarmpy.core.storage.binds.delivery import is_within, listing
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.binds.sources import Source
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.binds.tree import is_directory, parse_directory
from swarmpy.pb.binds_pb2 import Delivery, DeliveryReport, FileTree
from swarmpy.pb.objects_pb2 import Secret
from swarmpy.pb.specs_pb2 import DATA_POLICY_LOCAL, DATA_POLICY_PROJECT, DATA_POLICY_SHARED
from swarmpy.pb.types_pb2 import FileReference, ProjectFiles


@dataclass(frozen=True)
class Follower:
    """A located source. Send its `query` to its `node_ids`, and pass their reports to `finish`."""

    source: Source
    plan: BindPlan
    state: BindState
    find_secret: Callable[[str], Secret | None]
    travels: bool = False

    @property
    def path(self) -> str:
        return self.source.stable_path if self.travels else self.source.uses[0].mount.source

    @cached_property
    def node_ids(self) -> set[str]:
        uses, holders = self.source.uses, self.state.holders(self.path)
        return {key for use in uses for key in use.mount.node_ids or holders} & holders

    @cached_property
    def query(self) -> Delivery | None:
        """None if there is nothing that could be delivered."""
        source, is_own = self.source, stack_of(self.path) == self.source.stack
        is_able = self.state.delivering_nodes >= self.node_ids | self._created
        if self._is_data or not (is_own and is_able and is_directory(self._tree)):
            return None
        is_undoing = not source.project.name and self._deployed and self._deployed.has_cache
        return Delivery(
            path=self.path,
            files=listing(self._tree.entries),
            excluded=self._excluded,
            has_cache=DATA_POLICY_PROJECT in self._policies or bool(is_undoing),
            seed_digests=sorted(self.state.digests_of(source)),
            requires_seed=source.can_seed and self._deployed_tree is None,
        )

    def finish(self, reports: Sequence[DeliveryReport], *, is_described: bool = True) -> None:
        """The sources of a stored revision are not described, and have their files already."""
        source, state = self.source, self.state
        if reports and not any(x.is_data for x in reports) and (self.travels or self._tree.entries):
            self.plan.unwritten.add(self.path)
        if self.travels:
            return
        is_known = self.query is not None and bool(reports or self._created)
        if not self._is_data:
            self._warn(reports, is_known=is_known)
        if not source.project.name:
            if is_described and self._deployed is not None:
                self._attach(None)  # the file names its path on the node, as an export does
            return
        # Without a record on the node, only the digest tells what the seed was.
        is_spare = self.path == source.path or (reports and all(x.has_record for x in reports))
        is_new = source.can_seed and state.can_store_directories and state.has_new_files(source)
        if is_new and (self._created or is_spare):
            self.plan.digests[source.name] = source.digest
        tree = None if self._is_data else self._deployed_tree
        if is_known and not any(one.is_data for one in reports):
            if tree is None:  # an unchanged deployment restarts no task
                is_due = any(x.has_changes for x in reports) or self.path not in state.in_use
            else:
                is_due = listing(tree.entries) != listing(self._tree.entries)
            tree = self._tree if is_due else tree
        if tree is not None or self._deployed is not None:
            self._attach(tree)

    def _attach(self, tree: FileTree | None) -> None:
        source, files = self.source, ProjectFiles()
        if tree is not None:
            name, data = source.secret_name, tree.SerializeToString(deterministic=True)
            self.plan.spec.secrets.add(
                name=name, labels={PROJECT_FILE_LABEL: source.name}, entries={DIRECTORY_KEY: data}
            )
            files = ProjectFiles(
                secret=FileReference(name=name, key=DIRECTORY_KEY, optional=True),
                excluded=self._excluded,
                has_cache=DATA_POLICY_PROJECT in self._policies,
            )
        for use in source.uses:
            use.mount.project.CopyFrom(files)

    def _warn(self, reports: Sequence[DeliveryReport], *, is_known: bool) -> None:
        source, is_new = self.source, self.state.has_new_files(self.source)
        target = mount_path(source.uses[0].mount.target)
        if report := next((one for one in reports if one.blocked), None):
            reason = f"something else has written to {', '.join(report.written)} on the node"
            reason = reason if report.written else "it was created empty"
            kind = binds.EDITS_NOT_DELIVERED if report.is_data else binds.EDITS_CONFLICT
            finding = kind(
                source.name,
                files=", ".join(report.blocked),
                path=self.path,
                target=target,
                reason_text=reason if report.has_record else "tasks may have written to it",
            )
            self.plan.findings.append(demoted(finding, unless=is_new))
        elif not (is_known or self._created or self.path == source.path):
            if source.project.error:
                reason = f"it {source.project.error}"
            elif stack_of(self.path):
                reason = "a node does not respond, has lost it or runs an older version"
            else:
                reason = f"SwarmPy does not write to {self.path} on the node"
            finding = binds.LOCAL_FILES_NOT_SENT(source.name, target=target, reason_text=reason)
            if is_new:
                is_edit = source.can_seed or self._deployed_tree is not None
                self.plan.findings.append(demoted(finding, unless=is_edit))
            elif self._deployed_tree is not None and not source.is_local:
                self.plan.findings.append(binds.DELIVERED_FILES_KEPT(source.name))

    @cached_property
    def _policies(self) -> set[int | None]:
        uses = (*self.source.uses, *self.source.declared)
        return {use.container.data.get(mount_path(use.mount.target)) for use in uses}

    @property
    def _is_data(self) -> bool:
        return not self._policies.isdisjoint({DATA_POLICY_LOCAL, DATA_POLICY_SHARED})

    @property
    def _created(self) -> set[str]:
        return {key for key, paths in self.plan.create.items() if self.path in paths}

    @cached_property
    def _deployed(self) -> ProjectFiles | None:
        mounts = (one for task in self.state.deployed.values() for one in bind_mounts(task))
        found = (x.project for x in mounts if x.source == self.path and x.HasField("project"))
        return next(found, None)

    @cached_property
    def _deployed_tree(self) -> FileTree | None:
        secret = self.find_secret(self._deployed.secret.id) if self._deployed else None
        data = secret.spec.entries.get(DIRECTORY_KEY) if secret else None
        return parse_directory(data) if data else None

    @cached_property
    def _tree(self) -> FileTree:
        """The wanted files: those of the project, or of the revision to return to."""
        source = self.source
        for secret in self.plan.spec.secrets:
            if secret.name == source.uses[0].mount.project.secret.name:
                return parse_directory(secret.entries.get(DIRECTORY_KEY, b""))
        entries = source.project.content.entries if source.has_local_data or self._deployed else ()
        return FileTree(entries=[x for x in entries if not is_within(x.path, self._excluded)])

    @cached_property
    def _excluded(self) -> list[str]:
        """The stack's other directories in it, and the mount points that the engine adds."""
        points = set(self._deployed.excluded if self._deployed else ())
        for _, container, mount in self.source.uses:
            targets = [one.target for one in (*container.secrets, *container.configs)]
            targets += [one.target for one in container.mounts]
            points.update(_below(mount_path(mount.target), list(map(mount_path, targets))))
        points -= {entry.path for entry in self.source.project.content.entries}
        return sorted({*points, *_below(self.path, [one.path for one in self.plan.directories])})


def _below(root: str, paths: Sequence[str]) -> Iterator[str]:
    return (path.removeprefix(f"{root}/") for path in paths if path.startswith(f"{root}/"))
