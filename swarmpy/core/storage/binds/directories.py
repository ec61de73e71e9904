"""Records where stacks keep their bind directories, which remain after a service is removed.

The records are in the rows of the nodes, because a stack's own row is deleted with the stack.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from swarmpy.core.storage.binds.sources import Source, sources_of
from swarmpy.pb.binds_pb2 import BindDirectory
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec

RECORDS_MAX: Final = 256
"""For each node. The records of the stacks that changed least recently are dropped."""


class Directory(NamedTuple):
    """A bind directory of one stack on one node."""

    node_id: str
    path: str
    name: str
    """As `Source.name`: the path itself if the Compose file's relative path is not known."""


def recorded(nodes: Iterable[Node], stack: str) -> set[Directory]:
    return {
        Directory(node.id, one.path, one.name)
        for node in nodes
        for one in node.bind_directories
        if one.stack == stack
    }


def with_records(
    node: Node,
    stack: str,
    directories: Iterable[Directory],
    digests: Mapping[str, str] | None = None,
) -> list[BindDirectory]:
    """Return a node's records, with those of one stack replaced. `digests` are the new ones."""
    known = {one.name: one.local_digest for one in node.bind_directories if one.stack == stack}
    known.update(digests or {})
    others = [one for one in node.bind_directories if one.stack != stack]
    own = [
        BindDirectory(
            stack=stack, path=one.path, name=one.name, local_digest=known.get(one.name, "")
        )
        for one in sorted(directories)
        if one.node_id == node.id
    ]
    return [*others, *own][-RECORDS_MAX:]


def is_data(source: Source) -> bool:
    """Return whether tasks keep data in a source, unlike in a socket or a system file."""
    is_located = any(use.mount.node_ids for use in source.uses)
    return source.is_writable and (is_located or not source.looks_like_file)


def unrecorded(
    spec: ServiceSpec, task_node_ids: Collection[str], known: Iterable[Directory]
) -> Iterator[Directory]:
    """Yield a workload's directories that no deployment has recorded, as with an older version."""
    paths = {one.path for one in known}
    for source in sources_of(StackSpec(services=[spec]), ()):
        if is_data(source) and source.path not in paths:
            for node_id in source.uses[0].mount.node_ids or task_node_ids:
                yield Directory(node_id, source.path, source.path)
