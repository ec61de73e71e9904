"""Reads `.gitmodules`, and decides which submodules may be fetched with a repository's credential.

Source: https://git-scm.com/docs/gitmodules
"""

import os
import posixpath
import re
from collections import defaultdict
from collections.abc import Mapping

from swarmpy.core.stack.git_source import parse_url
from swarmpy.errors import InvalidInput

_USE_RELATIVE_URL = "keep it on the same server, and write a URL such as ../NAME.git in .gitmodules"


def settings_by_path(listing: bytes) -> dict[str, dict[str, str]]:
    """Parse the output of `git config --list --null`."""
    by_name: dict[str, dict[str, str]] = defaultdict(dict)
    for entry in os.fsdecode(listing).split("\0"):
        key, _, value = entry.partition("\n")
        name, _, setting = key.rpartition(".")
        if name.startswith("submodule."):
            by_name[name][setting] = value
    return {settings["path"]: settings for settings in by_name.values() if "path" in settings}


def submodule_url(parent_url: str, settings: Mapping[str, str]) -> str:
    """Return a submodule's absolute URL, which has its parent's origin. Raises InvalidInput."""
    parent = parse_url(parent_url)
    url = settings.get("url")
    if not url:
        raise InvalidInput(".gitmodules has no URL for it", remedy="use git submodule add")
    if settings.get("update") == "none":
        raise InvalidInput("it has `update = none` in .gitmodules", remedy="remove that line")
    if parent.scheme == "file":  # it could name any repository on the manager
        raise InvalidInput("the repository is a local path", remedy="follow it on a Git server")
    if url.startswith(("./", "../")):
        path = posixpath.normpath(posixpath.join(parent.path, url))
        url = parent_url.removesuffix(parent.path) + path
    try:
        origin = _origin(url)
    except InvalidInput as error:
        raise InvalidInput(error.message, remedy=_USE_RELATIVE_URL) from None
    if origin != _origin(parent_url):
        raise InvalidInput(f"{url} has another origin than {parent_url}", remedy=_USE_RELATIVE_URL)
    return url


def _origin(url: str) -> tuple[str, str, str, int]:
    """Return the scheme, the SSH user, the host and the port."""
    remote = parse_url(url)
    user = re.match(r"(?:ssh://)?([^/:@]+)@", url)
    return remote.scheme, user[1] if user else "", remote.host.lower(), remote.port
