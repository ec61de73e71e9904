"""Converts between this machine's paths and those in a stack, which are POSIX paths."""

import sys
from pathlib import Path, PurePath

from swarmpy.manifest.text_file import from_system, system_path

IS_WINDOWS = sys.platform == "win32"


def node_path(path: PurePath) -> str:
    r"""Return an absolute path as a stack has it: C:\shop is /c/shop, \\nas\a is /UNC/nas/a."""
    text = from_system(path.as_posix())
    if not path.drive:
        return text
    return f"/{text[0].lower()}{text[2:]}" if text[1] == ":" else f"/UNC{text[1:]}"


def client_path(text: str) -> Path:
    """Return the path from which `node_path` made `text`."""
    if not IS_WINDOWS:
        return system_path(text)
    drive, _, rest = text[1:].partition("/")
    return Path(f"//{rest}" if drive == "UNC" else f"{drive}:/{rest}")
