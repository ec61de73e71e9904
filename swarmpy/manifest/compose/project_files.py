"""Describes the sources of a project's bind mounts, with the content of those that can travel.

Only the leader knows whether a node has a path. What prevents travelling is therefore part of the
description, and becomes an error only if no node has the path.
"""

import os
import posixpath
import stat
from collections.abc import Container, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.storage.binds.tree import DEPTH_MAX, ENTRIES_MAX, TREE_MAX_BYTES, has_content
from swarmpy.core.validation.stack import STACK_MAX_BYTES
from swarmpy.manifest.checkout import CHECKOUT, Checkout
from swarmpy.manifest.compose.file_kinds import file_kinds
from swarmpy.manifest.node_paths import IS_WINDOWS, client_path, node_path
from swarmpy.manifest.problems import printable
from swarmpy.manifest.text_file import STDIN, from_system, is_unicode, system_path
from swarmpy.pb.binds_pb2 import BindSource, FileTree

TOTAL_MAX_BYTES = STACK_MAX_BYTES // 2
TOO_LARGE = f"is larger than {TREE_MAX_BYTES >> 20} MiB"


@dataclass(frozen=True, slots=True)
class WrittenBind:
    """The source of a bind mount in a Compose file."""

    path: str
    text: str
    """As it is written."""
    create: bool
    create_if_new: bool
    """Both are as in `BindSource`."""
    is_writable: bool


class _CannotTravelError(Exception):
    """Its text completes the sentence "it ..."."""


def describe_sources(
    binds: Sequence[WrittenBind], mounted: Container[str], compose_file: Path | None
) -> list[BindSource]:
    """Return a description of each `mounted` path. Without a Compose file, nothing is read.

    `binds` include those of the services whose profiles are not active.
    """
    sources: dict[str, BindSource] = {}
    room_bytes, checkout = TOTAL_MAX_BYTES, CHECKOUT.get()
    written = {Path(bind.path) for bind in binds if bind.is_writable}
    with_writer = written.union(*(path.parents for path in written))
    active = (bind for bind in binds if bind.path in mounted)
    # If a path is also written as an absolute one, that is its meaning.
    for bind in sorted(active, key=lambda bind: not bind.text.startswith("/")):
        # Windows would look for a node's path on the current drive.
        file = None if IS_WINDOWS and bind.text.startswith("/") else compose_file
        if bind.path not in sources:
            source = sources[bind.path] = BindSource(path=bind.path)
            source.has_writer = Path(bind.path) in with_writer
            if file is not None and checkout is None:
                _describe(source, bind.text, file)
            elif file is not None and checkout and not bind.text.startswith("/"):
                _describe_in_checkout(source, file.parent, checkout)
        sources[bind.path].is_directory |= bind.text.endswith("/")
        if not _is_file(bind.path, file):
            sources[bind.path].create |= bind.create
            sources[bind.path].create_if_new |= bind.create_if_new
    # Large local data, which is often not needed, must not displace the configuration.
    for source in sorted(sources.values(), key=lambda one: one.content.ByteSize()):
        room_bytes -= source.content.ByteSize()
        if room_bytes < 0:
            source.ClearField("content")
            source.error = f"exceeds the {TOTAL_MAX_BYTES >> 20} MiB for all project files"
        elif source.content.entries:
            source.content.kinds.update(file_kinds(client_path(source.path), source.content))
    return list(sources.values())


def delivered_files(source: BindSource) -> list[Path]:
    """Return the real paths of the local files that are sent with a source."""
    names = (entry.path for entry in source.content.entries if not entry.directory)
    return [Path(os.path.realpath(client_path(source.path) / system_path(name))) for name in names]


def _is_file(path: str, compose_file: Path | None) -> bool:
    local = client_path(path)
    if checkout := CHECKOUT.get():
        if not local.is_relative_to(checkout.nominal_root):
            return False
        local = checkout.actual(local)
        if checkout.refusal(local):
            return False
    return compose_file is not None and os.path.exists(local) and not os.path.isdir(local)  # noqa: PTH110, PTH112


def _describe(source: BindSource, text: str, compose_file: Path) -> None:
    file = Path(os.path.normpath(compose_file.absolute()))
    root, path = file.parent, client_path(source.path)
    is_inside = path.is_relative_to(root)
    is_absolute = text.startswith("/")
    # As with ${PWD}/site.conf, an absolute path can name a file of the project.
    if is_absolute and (not is_inside or root == root.parent or compose_file == STDIN):
        return
    try:
        content = _read(path, root) if is_inside else _read_outside(path)
    except _CannotTravelError as error:
        if is_absolute:
            return
        source.error = printable(str(error))
    else:
        if is_absolute and not has_content(content):
            return
        source.content.CopyFrom(content)
    is_home = text.startswith("~") and not is_inside
    source.name = (
        os.path.normpath(text).replace(os.sep, "/") if is_home else _relative_name(path, root)
    )
    if compose_file != STDIN and is_unicode(name := node_path(file)):
        source.compose_file = name


def _describe_in_checkout(source: BindSource, project: Path, checkout: Checkout) -> None:
    """Everything in the repository can travel. No node has the project, so none is named."""
    path = checkout.actual(system_path(source.path))
    try:
        source.content.CopyFrom(_read(path, checkout.root))
    except _CannotTravelError as error:
        source.error = printable(str(error))
    source.name = _relative_name(path, project)
    if not path.is_relative_to(project):
        source.repository_path = from_system(str(checkout.relative(path)))


def _relative_name(path: Path, root: Path) -> str:
    if path != root and path.is_relative_to(root):
        return f"./{from_system(path.relative_to(root).as_posix())}"
    return posixpath.relpath(node_path(path), node_path(root))


def _read_outside(path: Path) -> FileTree:
    """Return an empty tree for an absent path or an empty directory. Nothing else is read."""
    try:
        is_empty = not any(path.iterdir())
    except FileNotFoundError, ValueError:
        is_empty = True
    except OSError:
        is_empty = False
    if not is_empty:
        raise _CannotTravelError("is outside the project's directory")
    return FileTree()


def _read(path: Path, root: Path) -> FileTree:
    """Return the tree at a path, with each link replaced by its target; empty if it is absent."""
    tree, real_root = FileTree(), Path(os.path.realpath(root))
    waiting, size_bytes = [""], 0
    for name in waiting:
        entry = path / system_path(name)
        subject = f"contains {name}, which " if name else ""
        try:
            if not Path(os.path.realpath(entry)).is_relative_to(real_root):
                raise _CannotTravelError(f"{subject}is a link that leaves the project")
            if (checkout := CHECKOUT.get()) and (refusal := checkout.refusal(entry)):
                raise _CannotTravelError(subject + refusal)
            status = entry.stat()
            children = _children(entry, name) if stat.S_ISDIR(status.st_mode) else None
            data = b"" if children is not None else _data(entry, status, subject)
        except FileNotFoundError, NotADirectoryError, ValueError:
            continue  # also a dangling link, such as an editor's lock file
        except OSError as error:
            raise _CannotTravelError(f"{subject}cannot be read: {error.strerror}") from None
        # Windows has no execute bit. Its files get the mode that `docker build` gives them.
        mode = 0o755 if IS_WINDOWS and children is None else status.st_mode & 0o777
        added = tree.entries.add(path=name, directory=children is not None, mode=mode, data=data)
        added.uid, added.gid = status.st_uid, status.st_gid
        waiting += children or ()
        size_bytes += len(data)
        if len(waiting) > ENTRIES_MAX + 1:
            raise _CannotTravelError(f"has more than {ENTRIES_MAX} entries")
        if size_bytes > TREE_MAX_BYTES:
            raise _CannotTravelError(TOO_LARGE)
    if len(tree.entries) > 1 and tree.ByteSize() > TREE_MAX_BYTES:
        raise _CannotTravelError(TOO_LARGE)
    return tree


def _children(directory: Path, name: str) -> list[str]:
    children = sorted({from_system(child.name) for child in directory.iterdir()} - {".git"})
    if not all(map(is_unicode, children)):
        raise _CannotTravelError("contains a file name that is not UTF-8")
    if children and name.count("/") + 1 >= DEPTH_MAX:
        raise _CannotTravelError(f"has more than {DEPTH_MAX} levels")
    return [f"{name}/{child}" if name else child for child in children]


def _data(path: Path, status: os.stat_result, subject: str) -> bytes:
    if not stat.S_ISREG(status.st_mode):
        raise _CannotTravelError(f"{subject}is a socket, a pipe or a device")
    if status.st_size > TREE_MAX_BYTES:
        raise _CannotTravelError(TOO_LARGE)
    with path.open("rb") as file:
        return file.read(TREE_MAX_BYTES + 1)
