"""Finds the default Compose file: in the current directory, or else in the nearest parent.

Paths are relative to the current directory.
"""

import os
import re
from contextlib import suppress
from pathlib import Path

from swarmpy.errors import InvalidInput
from swarmpy.manifest import DEFAULT_FILES
lazy from swarmpy.manifest.text_file import read_text

_SELECTS_PROJECT = re.compile(
    r"^[ \t]*(?:export[ \t]+)?(COMPOSE_FILE|COMPOSE_PROJECT_NAME)[ \t]*[=:]", re.MULTILINE
)


def default_file() -> list[Path]:
    """Return the nearest Compose file, or [] if there is none or it must not be used."""
    path = _nearest_file()
    return [path] if path and not _obstacle(path) else []


def is_in_parent(path: Path) -> bool:
    """Return whether a result of `default_file` is outside the current directory."""
    return path.parent != Path()


def refuse_unusable_file(message: str, remedy: str) -> None:
    """If `default_file` has passed over a file, raise InvalidInput that adds why to `message`."""
    path = _nearest_file()
    if path and (reason := _obstacle(path)):
        raise InvalidInput(f"{message}; {path} is not used, because {reason}", remedy=remedy)


def _nearest_file() -> Path | None:
    if name := _file_in(Path()):
        return Path(name)
    with suppress(OSError):  # the current directory may have been deleted
        for directory in _working_directory().parents:
            if name := _file_in(directory):
                return Path(os.path.relpath(directory.resolve(), Path.cwd()), name)
    return None


def _file_in(directory: Path) -> str:
    """Return the name of a directory's Compose file, or "" if it has none or is unreadable."""
    for name in DEFAULT_FILES:
        with suppress(OSError):
            if (directory / name).is_file():
                return name
    return ""


def _working_directory() -> Path:
    """Return the current directory as the shell shows it, with links, as Compose does."""
    shown = Path(os.environ.get("PWD", ""))
    with suppress(OSError):
        if shown.is_absolute() and ".." not in shown.parts and shown.samefile("."):
            return shown
    return Path.cwd()


def _obstacle(path: Path) -> str:
    """Return why a file must not be used unless the user names it, or "" if it may be."""
    if not is_in_parent(path):
        return ""
    if not _has_trusted_owner(path):
        return "it belongs to another user"
    # In the remaining cases, Compose would use other files or another project's name.
    if os.environ.get("COMPOSE_FILE"):
        return "COMPOSE_FILE is set"
    with suppress(OSError, InvalidInput):
        dotenv = Path(".env")
        if dotenv.is_file() and (found := _SELECTS_PROJECT.search(read_text(dotenv, strict=False))):
            return f".env in this directory sets {found[1]}"
    return ""


def _has_trusted_owner(path: Path) -> bool:
    """Return whether a file belongs to this user, to root or to the current directory's owner.

    Each of them could as well have put it into the current directory. A link counts by its own
    owner, who chose its target. Windows reports no owners.
    """
    if not hasattr(os, "geteuid"):
        return True
    return path.lstat().st_uid in {os.geteuid(), 0, Path().stat().st_uid}
