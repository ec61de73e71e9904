"""Completes a plan with the project's files for the bind directories that follow it.

The files are a secret that the mount refers to. So an edit is an ordinary update, and any earlier
version of a service names its own files. The node decides again when it starts a task.
"""

import posixpath
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Final

from swarmpy.core.findings.catalogue import binds
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.binds import DIRECTORY_KEY, PROJECT_FILE_LABEL, bind_mounts, stack_of
from swarmpy.core.model.pod import mount_path
from swarmpy.core.storage.binds.delivery import NAMES_MAX, is_within, listing
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.binds.sources import Source, Use, workloads_of
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.binds.tree import is_directory, parse_directory
from swarmpy.pb.binds_pb2 import (
    FILE_KIND_IGNORED,
    FILE_KIND_UNCOMMITTED,
    Delivery,
    DeliveryReport,
    FileTree,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_FILES,
    DATA_POLICY_LOCAL,
    DATA_POLICY_PROJECT,
    DATA_POLICY_SHARED,
)
from swarmpy.pb.types_pb2 import FileReference, ProjectFiles

SHOWN_FILES_MAX: Final = 20


@dataclass(frozen=True)
class Follower:
    """A located source. Send its `query` to its `node_ids`, and pass their reports to `finish`."""

    source: Source
    plan: BindPlan
    state: BindState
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
        are_members = self.state.nodes.keys() >= self.node_ids | self._created
        if self._is_data or not (is_own and are_members and is_directory(self._tree)):
            return None
        is_undoing = not source.project.name and self._deployed and self._deployed.has_cache
        return Delivery(
            path=self.path,
            files=self._files,
            excluded=self._excluded,
            kinds=self._tree.kinds,
            has_cache=self._is_project or bool(is_undoing),
            deletes_ignored=self._is_project,
            seed_digests=sorted(self.state.digests_of(source)),
            requires_seed=source.can_seed and self._deployed_tree is None,
        )

    def finish(self, reports: Sequence[DeliveryReport], *, is_described: bool = True) -> None:
        """The sources of a stored revision are not described, and have their files already."""
        source, state = self.source, self.state
        has_data = any(one.is_data or one.kept for one in reports)
        if reports and not has_data and (self.travels or self._tree.entries):
            self.plan.unwritten.add(self.path)
        if self.travels:
            return
        is_known = self.query is not None and bool(reports or self._created)
        if not self._is_data:
            self._warn(reports, is_known=is_known)
        if self._awaits_update(reports):
            self._warn_of_earlier_edits(reports)
            is_known = False
        else:
            self._name_files(reports)
        if not source.project.name:
            if is_described and self._deployed is not None:
                self._attach(None)  # the file names its path on the node, as an export does
            return
        # Without a record on the node, only the digest tells what the seed was.
        is_spare = self.path == source.path or (reports and all(x.has_record for x in reports))
        is_new = source.can_seed and state.has_new_files(source)
        if is_new and (self._created or is_spare):
            self.plan.digests[source.name] = source.digest
        tree = None if self._is_data else self._deployed_tree
        if is_known and self._needs_new_tree(reports):
            tree = self._tree
        if tree is not None or self._deployed is not None:
            self._attach(tree)

    def _needs_new_tree(self, reports: Sequence[DeliveryReport]) -> bool:
        """A new tree replaces the tasks, so only the differences that can reach a node count."""
        if self._deployed_tree is None:
            is_first_use = self.path not in self.state.in_use
            is_data = any(one.is_data for one in reports)
            return any(one.has_changes for one in reports) or (is_first_use and not is_data)
        old_kinds, new_kinds = self._deployed_tree.kinds, self._tree.kinds
        changed = _changed_files(reports)
        if any(old_kinds.get(name) != new_kinds.get(name) for name in changed):
            return True  # such as an edit that was skipped until Git tracked the file
        old, new = listing(self._deployed_tree.entries), self._files
        differing = {name for name in {*old, *new} if old.get(name) != new.get(name)}
        if self._created:
            return bool(differing)
        differing -= differing.intersection(*(one.skipped for one in reports))
        if not (self._is_project or any(one.has_changes for one in reports)):
            # The nodes have kept these since a deployment from another clone.
            local_kinds = {FILE_KIND_IGNORED, FILE_KIND_UNCOMMITTED}
            differing -= {x for x in new if x not in old and new_kinds.get(x) in local_kinds}
        return bool(differing)

    def _awaits_update(self, reports: Sequence[DeliveryReport]) -> bool:
        """Return whether an unchanged deployment would deliver edits that 0.5 has skipped."""
        source, state = self.source, self.state
        if self._deployed_tree is not None and self._deployed_tree.kinds:
            return False
        if not source.can_seed or state.has_new_files(source):
            return False
        if any(state.restarts_anyway(use.workload, use.container) for use in source.uses):
            return False
        return any(one.is_data and one.has_changes for one in reports)

    def _warn_of_earlier_edits(self, reports: Sequence[DeliveryReport]) -> None:
        finding = binds.EDITS_NOT_DELIVERED(
            self.source.name,
            files=", ".join(sorted(_changed_files(reports))[:NAMES_MAX]),
            path=self.path,
            target=self._target,
            reason_text="an earlier deployment has skipped them, and nothing has changed since",
        )
        finding.remedy = f"they arrive with the next edit, or {binds.WITH_NEXT_UPDATE}"
        self.plan.findings.append(demoted(finding, unless=False))

    def _name_files(self, reports: Sequence[DeliveryReport]) -> None:
        total = DeliveryReport()
        for report in reports:
            total.MergeFrom(report)
        delivered = partial(binds.FILES_DELIVERED, self.source.name)
        kept = partial(binds.IGNORED_FILES_KEPT, self.source.name, target=self._target)
        findings = self.plan.findings
        findings.extend(_notes(partial(delivered, action="adds"), total.added))
        findings.extend(_notes(partial(delivered, action="replaces"), total.replaced))
        findings.extend(_notes(partial(delivered, action="deletes"), total.deleted))
        findings.extend(_notes(kept, total.kept))
        if self._created and self.source.can_seed:
            seed = (x.path for x in self.source.project.content.entries[1:] if not x.directory)
            notes = _notes(partial(delivered, action="adds"), seed)
            findings.extend(demoted(one, unless=False) for one in notes)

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
                has_cache=self._is_project,
            )
        for use in source.uses:
            use.mount.project.CopyFrom(files)

    def _warn(self, reports: Sequence[DeliveryReport], *, is_known: bool) -> None:
        source, is_new = self.source, self.state.has_new_files(self.source)
        target = self._target
        if report := next((one for one in reports if one.blocked), None):
            kind = binds.EDITS_NOT_DELIVERED if report.is_data else binds.EDITS_CONFLICT
            finding = kind(
                source.name,
                files=", ".join(report.blocked),
                path=self.path,
                target=target,
                reason_text=_why_blocked(report),
            )
            finding.remedy = self._remedy_for_written_file(report) or finding.remedy
            self.plan.findings.append(demoted(finding, unless=is_new))
        elif not (is_known or self._created or self.path == source.path):
            if source.project.error:
                reason = f"it {source.project.error}"
            elif stack_of(self.path):
                reason = "a node does not respond or has lost it"
            else:
                reason = f"SwarmPy does not write to {self.path} on the node"
            finding = binds.LOCAL_FILES_NOT_SENT(source.name, target=target, reason_text=reason)
            if is_new:
                is_edit = source.can_seed or self._deployed_tree is not None
                self.plan.findings.append(demoted(finding, unless=is_edit))
            elif self._deployed_tree is not None and not source.is_local:
                self.plan.findings.append(binds.DELIVERED_FILES_KEPT(source.name))

    def _remedy_for_written_file(self, report: DeliveryReport) -> str:
        """Return the steps that replace a file which no delivery changes, or "" without one."""
        files = {one.path: one.data for one in self._tree.entries if not one.directory}
        names = [name for name in report.blocked if name in report.written and name in files]
        if not names:
            return ""
        name, services = names[0], {one.name for one in self.plan.spec.services}
        uses = [x for x in self.source.uses if x.workload in services and not x.mount.read_only]
        is_text = b"\0" not in files[name] and name.isprintable()
        # A running program may have a binary file open, and the commands reach only one node.
        if not (is_text and uses and len(self.node_ids) == 1 and self.source.project.name):
            return binds.COPY_ON_NODE.format(path=self.path, target=self._target)
        service, container, mount = uses[0]
        choice = f" -c {container.name}" if self._is_sidecar(uses[0]) else ""
        return binds.REPLACE_IN_TASK.format(
            # Unlike exec, this also works if the service exits until the file is edited.
            run=f"swarmpy service run -T{choice} --entrypoint",
            service=service,
            remote=shlex.quote(posixpath.join(mount_path(mount.target), name)),
            local=shlex.quote(posixpath.join(self.source.name, name)),
            saved=shlex.quote(f"./{posixpath.basename(name)}"),
            target=self._target,
        )

    def _is_sidecar(self, use: Use) -> bool:
        main = workloads_of(self.plan.spec)[use.workload].task.containers[0]
        return use.container.name != main.name

    @property
    def _target(self) -> str:
        return mount_path(self.source.uses[0].mount.target)

    @property
    def _is_project(self) -> bool:
        return DATA_POLICY_PROJECT in self.source.policies

    @property
    def _is_data(self) -> bool:
        policies = {DATA_POLICY_LOCAL, DATA_POLICY_SHARED, DATA_POLICY_FILES}
        return not self.source.policies.isdisjoint(policies)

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
        secret = self.state.find_secret(self._deployed.secret.id) if self._deployed else None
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
        wanted = [x for x in entries if not is_within(x.path, self._excluded)]
        if len(wanted) == len(source.project.content.entries):
            return source.project.content  # a copy can take 16 MiB
        return FileTree(entries=wanted, kinds=source.project.content.kinds)

    @cached_property
    def _files(self) -> dict[str, str]:
        return listing(self._tree.entries)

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


def _changed_files(reports: Iterable[DeliveryReport]) -> set[str]:
    return {name for one in reports for name in (*one.added, *one.replaced, *one.deleted)}


def _why_blocked(report: DeliveryReport) -> str:
    if not report.has_record:
        return "tasks may have written to it"
    if report.written:
        return f"something else has written to {', '.join(report.written)} on the node"
    if report.is_data:
        return "it was created empty"
    return "they would delete a file that Git may not have"


def _notes(note: Callable[..., Finding], files: Iterable[str]) -> Iterator[Finding]:
    """Yield a note that names the first files, and a verbose one for the others."""
    names = [name if name.isprintable() else repr(name) for name in sorted(set(files))]
    shown = ", ".join(names[:SHOWN_FILES_MAX])
    if others := names[SHOWN_FILES_MAX:]:
        yield note(files=f"{shown} and {len(others)} more (see --verbose)")
        yield demoted(note(files=", ".join(others)), unless=False)
    elif shown:
        yield note(files=shown)


def _below(root: str, paths: Sequence[str]) -> Iterator[str]:
    return (path.removeprefix(f"{root}/") for path in paths if path.startswith(f"{root}/"))
