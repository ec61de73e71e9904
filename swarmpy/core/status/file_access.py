"""Finds the configs and secrets that a container cannot read, or has failed to change."""

import posixpath
import re
import stat
from collections.abc import Iterable
from typing import Final

from swarmpy.core.container.projected_files import mode_of
from swarmpy.core.model.pod import all_containers
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference

_WRITE_ERROR: Final = re.compile(r"(?i)read-only file ?system|resource busy")
"""EROFS, or the EBUSY of replacing or removing a mount point."""
_GNU_SED_COPY: Final = re.compile(r"sed: cannot rename (\S*)/sed\w{6}:")
"""`sed -i` names only its temporary file, which is in the directory of the edited one."""


def is_unreadable(file: FileReference, container: ContainerSpec) -> bool:
    """Return whether a container's `user` cannot read a file, whatever its image contains.

    The image decides which IDs names have, and the groups of a user that is given without one.
    """
    user, _, group = container.user.partition(":")
    uid = _numeric_id(user)
    if not user or uid == 0:
        return False
    mode = mode_of(file)
    if uid == file.uid:
        return not mode & stat.S_IRUSR
    may_be_owner = uid is None and file.uid != 0
    if may_be_owner and mode & stat.S_IRUSR:
        return False
    gids = {_numeric_id(name) for name in (group, *container.host.groups)}
    if file.gid in gids:
        return not mode & stat.S_IRGRP
    may_be_member = None in gids
    if may_be_member and mode & stat.S_IRGRP:
        return False
    return not mode & stat.S_IROTH


def _numeric_id(name: str) -> int | None:
    """Return the ID of a user or group, or None if only the image knows it."""
    if name == "root":
        return 0
    return int(name) if re.fullmatch("[0-9]{1,10}", name) else None


def failed_writes(task: TaskSpec, log: Iterable[str]) -> list[FileReference]:
    """Return the mounted configs and secrets that the task's log names in a write error."""
    errors = [line for line in log if _WRITE_ERROR.search(line)]
    files = [file for one in all_containers(task) for file in (*one.configs, *one.secrets)]
    return [file for file in files if any(_names(line, file.target) for line in errors)]


def _names(line: str, target: str) -> bool:
    """Return whether a line has a file's absolute path, or a relative path that can lead to it."""
    if copy := _GNU_SED_COPY.search(line):
        return copy[1] == posixpath.dirname(target).rstrip("/")
    words = re.findall(r"[\w./@+-]+", _WRITE_ERROR.sub("", line))
    paths = map(posixpath.normpath, words)
    return any(target == path or target.endswith(f"/{path}") for path in paths)
