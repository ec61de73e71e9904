"""Keeps the metadata of a snapshot's top directory in tags, because restic saves only its entries.

The functions block, and raise OSError. snapshots.py describes the tags.
"""

import os
import stat
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from swarmpy.core.storage.backups.snapshots import ROOT_TAG, ROOT_XATTR_PREFIX
from swarmpy.runtime.storage.volume_data.tree_reader import read_xattrs
from swarmpy.runtime.storage.volume_data.tree_writer import set_xattrs


def directory_tags(directory: Path) -> dict[str, str]:
    """Return the tags with a directory's owner, mode, ACLs and other extended attributes."""
    status = directory.stat()
    tags = {ROOT_TAG: f"{status.st_uid}:{status.st_gid}:{stat.S_IMODE(status.st_mode):o}"}
    for name, value in read_xattrs(os.fsencode(directory)).items():
        tags[ROOT_XATTR_PREFIX + quote(name, safe="")] = value.hex()
    return tags


def apply_tags(directory: Path, tags: Mapping[str, str]) -> None:
    """Give a directory what `directory_tags` has recorded. Raises ValueError for an invalid tag."""
    uid, gid, mode = tags[ROOT_TAG].split(":")
    xattrs = {
        unquote_to_bytes(key.removeprefix(ROOT_XATTR_PREFIX)): bytes.fromhex(value)
        for key, value in tags.items()
        if key.startswith(ROOT_XATTR_PREFIX)
    }
    os.chown(directory, int(uid), int(gid))
    set_xattrs(os.fsencode(directory), xattrs)
    directory.chmod(int(mode, 8))
