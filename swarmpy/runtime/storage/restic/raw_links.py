"""Keeps the targets of symbolic links that are not UTF-8 in tags. restic before 0.16 alters them.

The functions block, and raise OSError. snapshots.py describes the tags.
"""

import os
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from swarmpy.core.storage.backups.snapshots import LINK_PREFIX

LINKS_MAX = 200
"""The tags are arguments of restic, and part of every listing."""


def link_tags(directory: Path) -> dict[str, str]:
    """Return a tag for each such link below a directory, up to one more than `LINKS_MAX`."""
    root = os.fsencode(directory)
    return {
        LINK_PREFIX + quote(os.path.relpath(path, root)): target.hex()
        for path, target in islice(_raw_links(root), LINKS_MAX + 1)
    }


def _raw_links(root: bytes) -> Iterator[tuple[bytes, bytes]]:
    waiting = [root]
    while waiting:
        with os.scandir(waiting.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    waiting.append(entry.path)
                elif entry.is_symlink():
                    target = os.readlink(entry.path)  # noqa: PTH115
                    if target.decode(errors="replace").encode() != target:
                        yield entry.path, target


def restore_links(directory: Path, tags: Mapping[str, str]) -> None:
    """Give the restored links their targets. Raises ValueError for an invalid tag."""
    root = directory.resolve()
    for key in (key for key in tags if key.startswith(LINK_PREFIX)):
        link = root / os.fsdecode(unquote_to_bytes(key.removeprefix(LINK_PREFIX)))
        if not (link.parent.resolve().is_relative_to(root) and link.is_symlink()):
            raise ValueError(f"the tag {key} names no link in the snapshot")
        own, parent = link.lstat(), link.parent.stat()
        link.unlink()
        link.symlink_to(os.fsdecode(bytes.fromhex(tags[key])))
        os.lchown(link, own.st_uid, own.st_gid)
        os.utime(link, ns=(own.st_atime_ns, own.st_mtime_ns), follow_symlinks=False)
        os.utime(link.parent, ns=(parent.st_atime_ns, parent.st_mtime_ns))
