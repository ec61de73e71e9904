"""Groups a stack's bind mounts by source, and derives the names and paths of each source."""

import hashlib
import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, NamedTuple

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.model import binds
from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import is_sub_path
from swarmpy.core.storage.binds.tree import check_tree, files_digest, has_content, is_directory
from swarmpy.errors import InvalidInput
from swarmpy.pb.binds_pb2 import BindSource
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_FILES,
    DATA_POLICY_LOCAL,
    ContainerSpec,
    ServiceSpec,
    StackSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, Mount

PROJECTS_DIRECTORY: Final = binds.PROJECTS_DIRECTORY
NAME_MAX: Final = 57
"""Leaves room for the version suffix of a secret."""
_SYSTEM_PATH = re.compile(r"/(dev|proc|sys)(/|$)|/etc/(localtime|timezone|machine-id|hosts)$")
_FILE_NAME = re.compile(
    r"(\.(c?conf|cnf|cfg|crt|cer|csv|env|html?|ini|jar|js|json|key|log|lua|pem|php|pid|properties"
    r"|py|rb|sh|sock|socket|sql|sqlite3?|template|toml|txt|xml|ya?ml)"
    r"|[^/]\.db|/(Caddy|Core|Docker|Make)file)$"
)


class Use(NamedTuple):
    """One mount of a source."""

    workload: str
    container: ContainerSpec
    mount: Mount


@dataclass(frozen=True)
class Source:
    """A source path with all of its mounts. They belong to the spec that was grouped."""

    stack: str
    project: BindSource
    uses: list[Use] = field(default_factory=list)
    declared: Sequence[Use] = ()
    """Its mounts in the whole file, if only some services are deployed."""
    root: str = ""
    """The stack's own directory. A caller that needs no `stable_path` can leave it out."""

    @property
    def path(self) -> str:
        return self.project.path

    @property
    def name(self) -> str:
        """Its name in messages."""
        return self.project.name or self.path

    @property
    def workloads(self) -> list[str]:
        return sorted({use.workload for use in self.uses})

    @property
    def is_writable(self) -> bool:
        return not all(use.mount.read_only for use in (*self.uses, *self.declared))

    @property
    def policies(self) -> set[int | None]:
        """What `x-swarmpy.data` says about each of its mounts."""
        uses = (*self.uses, *self.declared)
        return {use.container.data.get(mount_path(use.mount.target)) for use in uses}

    @property
    def is_local(self) -> bool:
        """Whether the deploying machine has it."""
        return bool(self.project.error or self.project.content.entries)

    @property
    def has_local_data(self) -> bool:
        return bool(self.project.error) or has_content(self.project.content)

    @property
    def can_travel(self) -> bool:
        """Whether a read-only copy can replace it. A writable file is data if empty or marked."""
        content = self.project.content
        if not (content.entries and self.stable_path):
            return False
        if not self.is_writable:
            return True
        is_marked = not self.policies.isdisjoint({DATA_POLICY_LOCAL, DATA_POLICY_FILES})
        is_data = is_marked or not has_content(content)
        return not (is_data or is_directory(content))

    @property
    def can_seed(self) -> bool:
        """Whether it is writable, and its local content can be the first content on a node."""
        return bool(self.stable_path) and has_content(self.project.content) and not self.can_travel

    @cached_property
    def digest(self) -> str:
        return files_digest(self.project.content.entries)

    @property
    def stable_path(self) -> str:
        """Its path on a node that does not have the project; "" if it is outside the project."""
        name = self.project.name
        if self.project.repository_path:
            name = f"./.repository/{self.project.repository_path}"
        if name != "." and not name.startswith("./"):
            return ""
        return posixpath.normpath(f"{self.root}/{name}")

    @property
    def secret_name(self) -> str:
        digest = hashlib.sha256(self.name.encode()).hexdigest()[:8]
        return f"{self.stack}_{f'project-{self._slug()}'[: self._room() - 9]}-{digest}"

    @property
    def looks_like_file(self) -> bool:
        """Whether an absent source is evidently not meant to be a directory."""
        paths = (self.path, *(use.mount.target for use in self.uses))
        has_file_name = any(map(_FILE_NAME.search, paths)) and not self.project.is_directory
        return self.is_system_path or has_file_name

    @property
    def is_system_path(self) -> bool:
        """Whether the kernel or the operating system provides it."""
        return bool(_SYSTEM_PATH.match(self.path))

    def is_same_in_other_checkout(self, workload: str, mount: Mount) -> bool:
        """Return whether a deployed mount may be this source, resolved in another directory."""
        is_same_use = any(
            (one.workload, one.mount.target) == (workload, mount.target) for one in self.uses
        )
        return is_same_use and self.may_be_at(mount.source)

    def may_be_at(self, path: str) -> bool:
        """Return whether its relative path may have named this path in another directory."""
        suffix = relative_suffix(self.project.name)
        # Below these directories, another path has another name.
        roots = [
            PROJECTS_DIRECTORY,
            *([self.path.removesuffix(suffix)] if self.stable_path else ()),
        ]
        if not suffix or any(path.startswith(f"{root}/") for root in roots):
            return False
        return path.endswith(suffix)

    def mount_points(self) -> list[str]:
        """Return the relative paths in it at which its containers mount other directories."""
        found: set[str] = set()
        for _, container, mount in self.uses:
            root = posixpath.normpath(mount.target) + "/"
            others = (one for one in container.mounts if not _FILE_NAME.search(one.target))
            targets = (posixpath.normpath(one.target) for one in others)
            found.update(path.removeprefix(root) for path in targets if path.startswith(root))
        return sorted(found)

    def upload_remedy(self) -> str:
        volume = f"{self.stack}_{self._slug()[: self._room()]}"
        return (
            f"upload it to a volume: swarmpy volume create {volume} --scope pinned && "
            f"tar -C {shlex.quote(self.path)} -cf - . | swarmpy volume restore {volume} -; then "
            f"mount {volume} instead, and add it to the top-level volumes with external: true"
        )

    def _slug(self) -> str:
        return re.sub("[^a-zA-Z0-9]+", "-", self.name).strip("-") or "root"

    def _room(self) -> int:
        return max(NAME_MAX - len(self.stack) - 1, 9)


def relative_suffix(name: str) -> str:
    """Return the end of every path that a relative name resolves to: "/data" for "../data"."""
    return re.sub(r"^(~|\.\.?)(/\.\.)*(?=/|$)", "", name)


def workloads_of(spec: StackSpec) -> dict[str, ServiceSpec]:
    """Return the specs of a stack's services and of its cron jobs' runs, by name."""
    return {one.name: one for one in spec.services} | {one.name: one.job for one in spec.cron_jobs}


def sources_of(
    spec: StackSpec, described: Iterable[BindSource], file: StackSpec | None = None, root: str = ""
) -> list[Source]:
    """Return the sources of a stack's bind mounts, parents first.

    Those that the node resolves itself are omitted: templates, sub-paths, the engine's socket, and
    absolute paths that the engine creates. `file` and `root` are as in `BindState`.

    Raises:
        InvalidInput: a description is malformed.
    """
    projects = {project.path: project for project in described}
    declared = {one.path: one.uses for one in sources_of(file, projects.values())} if file else {}
    found: dict[str, Source] = {}
    for name, workload in workloads_of(spec).items():
        for container, mount in _bind_mounts(workload.task):
            project = projects.get(mount.source) or BindSource(path=mount.source)
            is_special = is_template(mount.source) or is_engine_socket(mount.source)
            if is_special or mount.sub_path or (mount.create and not project.name):
                continue
            if mount.source not in found:
                _check(project)
                in_file = declared.get(mount.source, ())
                found[mount.source] = Source(spec.name, project, [], in_file, root)
            found[mount.source].uses.append(Use(name, container, mount))
    return [found[path] for path in sorted(found)]


def paths_to_inspect(sources: Iterable[Source], deployed: Mapping[str, TaskSpec]) -> list[str]:
    """Return every path whose state on the nodes a plan can depend on."""
    paths = {mount.source for spec in deployed.values() for mount in bind_mounts(spec)}
    for source in sources:
        paths.update((source.path, source.stable_path, source.project.compose_file))
    return sorted(paths - {""})


def _bind_mounts(spec: TaskSpec) -> Iterator[tuple[ContainerSpec, Mount]]:
    for container in all_containers(spec):
        yield from ((container, one) for one in container.mounts if one.type == MOUNT_TYPE_BIND)


def _check(project: BindSource) -> None:
    name = project.name
    if not is_sub_path(project.repository_path) or (
        name.startswith("./") and not is_sub_path(name[2:])
    ):
        raise InvalidInput(f"bind source {name!r} is outside its project", remedy="normalize it")
    check_tree(project.content)
