"""Translates a container's user and group ids to the host's, for engines with `userns-remap`.

Source: https://docs.docker.com/engine/security/userns-remap/
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

type Ranges = tuple[tuple[int, int], ...]
"""(first host id, count) of consecutive ranges of container ids, which start at 0."""

DEFAULT_COUNT = 65536
_ENTRY = re.compile(r"^\s*([^#:\s]+):(\d+):(\d+)\s*$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class IdMapping:
    """Without ranges, ids stay as they are. An id beyond them becomes the host's root."""

    uids: Ranges = ()
    gids: Ranges = ()

    def host_uid(self, uid: int) -> int:
        return _host_id(self.uids, uid)

    def host_gid(self, gid: int) -> int:
        return _host_id(self.gids, gid)


UNMAPPED = IdMapping()


def _host_id(ranges: Ranges, number: int) -> int:
    for first, count in ranges:
        if number < count:
            return first + number
        number -= count
    return 0 if ranges else number


def engine_mapping(info: Mapping[str, Any], etc: Path = Path("/etc")) -> IdMapping:
    """Return the mapping of an engine on this host, given its `docker info`.

    The engine reports only the ids of the containers' root, as the name of its data directory.
    """
    if "name=userns" not in (info.get("SecurityOptions") or ()):
        return UNMAPPED
    root = re.search(r"/(\d+)\.(\d+)$", info["DockerRootDir"])
    if root is None:
        return UNMAPPED
    return IdMapping(_ranges(etc / "subuid", int(root[1])), _ranges(etc / "subgid", int(root[2])))


def _ranges(path: Path, root_id: int) -> Ranges:
    """Return the ranges of the account whose first one starts at `root_id`, in the file's order."""
    accounts: dict[str, list[tuple[int, int]]] = {}
    with suppress(OSError):
        for name, first, count in _ENTRY.findall(path.read_text(errors="replace")):
            accounts.setdefault(name, []).append((int(first), int(count)))
    matching = (tuple(ranges) for ranges in accounts.values() if ranges[0][0] == root_id)
    return next(matching, ((root_id, DEFAULT_COUNT),))
