"""The file system of a fake runtime's host."""

import json
import posixpath
from collections.abc import Iterator
from dataclasses import asdict

from swarmpy.core.storage.binds.delivery import COPIED_RECORD, DIRECTORY, Record, decide, listing
from swarmpy.core.storage.binds.sources import PROJECTS_DIRECTORY
from swarmpy.core.storage.binds.tree import PLACEHOLDERS, check_tree
from swarmpy.core.storage.written_sources import SourceState
from swarmpy.pb.binds_pb2 import (
    PATH_STATE_EMPTY,
    PATH_STATE_MISSING,
    PATH_STATE_PRESENT,
    PATH_STATE_UNKNOWN,
    Delivery,
    DeliveryReport,
    FileTree,
    FileTreeEntry,
    NewPath,
    PathState,
)
from swarmpy.pb.storage_pb2 import DataFacts
from tests.support.fakes.runtime.engine import EngineState, Files


class HostPaths:
    """The host's file system, as a runtime's `directories`, `paths` and `has_other_paths` say."""

    def __init__(self, engine: EngineState) -> None:
        self._engine = engine
        self._created: set[str] = set()
        """Paths that are in both `directories` and `paths`. Deleting either entry deletes both."""
        self._delivered: dict[str, Record] = {}
        self._originals: dict[str, FileTree] = {}
        self.network_paths: set[str] = set()
        """The mount points of network file systems."""
        self._assumed: set[str] = set()
        """Directories that exist because of `has_other_paths`. They have unlisted content."""

    def state(self, path: str) -> PathState.ValueType:
        self._apply_deletions()
        engine, path = self._engine, posixpath.normpath(path)
        stated = engine.paths.get(path)
        if stated is not None and stated in {PATH_STATE_MISSING, PATH_STATE_UNKNOWN}:
            return stated
        files = {name: data for name, data in self._all_files() if _is_within(name, path)}
        if files.get(path) or any(
            name != path and posixpath.basename(name) not in PLACEHOLDERS for name in files
        ):
            return PATH_STATE_PRESENT
        if stated is not None:
            return stated
        is_listed = path in engine.directories and path not in self._assumed
        if engine.has_other_paths and not (is_listed or path.startswith(PROJECTS_DIRECTORY)):
            return PATH_STATE_PRESENT
        exists = files or any(_is_within(other, path) for other in engine.directories)
        return PATH_STATE_EMPTY if exists else PATH_STATE_MISSING

    def facts(self, path: str) -> DataFacts:
        """A path that exists only because of `has_other_paths` is the same on every node."""
        engine, state = self._engine, self.state(path)
        is_listed = path in engine.paths or (
            path in engine.directories and path not in self._assumed
        )
        is_assumed = state == PATH_STATE_PRESENT and engine.has_other_paths and not is_listed
        fingerprint = "" if state == PATH_STATE_MISSING else engine.engine_id
        is_shared = is_assumed or any(_is_within(path, one) for one in self.network_paths)
        return DataFacts(state=state, shared=is_shared, fingerprint=fingerprint)

    async def sources(self, paths):
        """Implement the `Inspect` of written sources."""
        found = {}
        for path in paths:
            points = (one for one in self._engine.mount_points if _is_within(path, one))
            point, has_files = max(points, default="/"), self.state(path) == PATH_STATE_PRESENT
            found[path] = SourceState(point == path, has_files, point, "ext4", 0)
        return found

    def exists(self, path: str) -> bool:
        return self.state(path) != PATH_STATE_MISSING

    def create(self, new: NewPath) -> None:
        """Create a path with its content, unless it exists."""
        if self.exists(new.path):
            return
        check_tree(new.content)
        path, entries = posixpath.normpath(new.path), new.content.entries
        files = {entry.path: entry.data for entry in entries if not entry.directory}
        self._engine.directories[path], self._engine.paths[path] = files, PATH_STATE_EMPTY
        self._created.add(path)
        self._assumed.discard(path)
        self._delivered[path] = Record.of_seed(new.content)
        self._originals[path] = FileTree(entries=entries)
        for entry in entries[1:]:
            if entry.directory and not any(_is_within(name, entry.path) for name in files):
                self._engine.directories[f"{path}/{entry.path}"] = {}

    def deliver(self, request: Delivery) -> DeliveryReport:
        path = request.path
        record = self._delivered.get(path, Record({}))
        tree = self._originals.get(path) if request.restores_original else request.content
        entries, files = {one.path: one for one in (tree or FileTree()).entries}, self.files(path)
        request.files.update(listing(entries.values()))
        request.kinds.update(request.content.kinds)
        record.update_kinds(request)
        changes, report = decide(request, self._delivered.get(path), self._listing(path, record))
        if not (entries and changes):
            return report
        record.begin_changes(request, changes)
        for name in changes:
            files.pop(name, None)
            record.files.pop(name, None)
            if entry := entries.get(name):
                record.files[name] = request.files[name]
                files.update({} if entry.directory else {name: entry.data})
        return report

    def unwritten(self, path: str) -> set[str]:
        record = self._delivered.get(path, Record({}))
        return record.unwritten(self._listing(path, record))

    def _listing(self, path: str, record: Record) -> dict[str, str]:
        directories = {name: one for name, one in record.files.items() if one.startswith(DIRECTORY)}
        entries = (FileTreeEntry(path=name, data=data) for name, data in self.files(path).items())
        return directories | listing(entries)

    def files(self, path: str) -> Files:
        """Return the files at a path. Those of a missing path are empty and not stored."""
        directories, path = self._engine.directories, posixpath.normpath(path)
        state = self.state(path)
        if state == PATH_STATE_MISSING:
            return {}
        if path not in directories:
            directories[path] = self._take_from_parents(path)
            if path in self._engine.paths:
                self._created.add(path)
            elif state == PATH_STATE_PRESENT:
                self._assumed.add(path)
        return directories[path]

    def with_record(self, path: str) -> Files:
        record = self._delivered.get(path)
        if record is None or not record.files:
            return dict(self.files(path))
        return self.files(path) | {COPIED_RECORD: json.dumps(asdict(record)).encode()}

    def replace(self, path: str, files: Files) -> None:
        self._engine.directories[path] = files
        if record := files.pop(COPIED_RECORD, None):
            self._delivered[path] = Record(**json.loads(record))

    def remove(self, path: str) -> None:
        for other in [one for one in self._engine.directories if _is_within(one, path)]:
            del self._engine.directories[other]

    def stored(self) -> Iterator[Files]:
        self._apply_deletions()
        yield from self._engine.directories.values()

    def _take_from_parents(self, path: str) -> Files:
        """Remove and return the files below a path, so that each file is listed only once."""
        taken = {}
        for parent, files in self._engine.directories.items():
            for name in list(files) if _is_within(path, parent) else ():
                if _is_within(full := posixpath.join(parent, name), path):
                    taken[full.removeprefix(path).lstrip("/")] = files.pop(name)
        return taken

    def _all_files(self) -> Iterator[tuple[str, bytes]]:
        for path, files in self._engine.directories.items():
            for name, data in files.items():
                yield posixpath.join(path, name) if name else path, data

    def _apply_deletions(self) -> None:
        directories, paths = self._engine.directories, self._engine.paths
        for path in self._created - (directories.keys() & paths.keys()):
            directories.pop(path, None)
            paths.pop(path, None)
            self._created.remove(path)


def _is_within(path: str, directory: str) -> bool:
    return path == directory or path.startswith(directory.rstrip("/") + "/")
