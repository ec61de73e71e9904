"""Finds processes that run a library or an interpreter that an update has replaced or removed.

A new daemon uses this on each process that has outlived its predecessor. Source: proc_pid_maps(5).
"""

import contextlib
from collections.abc import Sequence
from pathlib import Path

import psutil

DELETED = " (deleted)"
IN_MEMORY = ("/memfd:", "/dev/zero")
"""The kernel shows these as deleted from the start."""


def replaced_files(pid: int) -> set[str]:
    """Return the deleted files whose code a process maps; none if it cannot be inspected."""
    try:
        maps = Path(f"/proc/{pid}/maps").read_text(errors="replace")
    except OSError:
        return set()
    found = set()
    for line in maps.splitlines():
        if line.endswith(DELETED):
            _, permissions, _, _, _, path = line.split(maxsplit=5)
            # The loader maps code privately. libffi shares its temporary files.
            if permissions.endswith("xp") and not path.startswith(IN_MEMORY):
                found.add(path.removesuffix(DELETED))
    return found


def replaced_files_in_tree(pid: int) -> set[str]:
    """Return the `replaced_files` of a process and its descendants."""
    found = replaced_files(pid)
    with contextlib.suppress(psutil.Error):
        for child in psutil.Process(pid).children(recursive=True):
            found |= replaced_files(child.pid)
    return found


def python_processes(*options: str) -> list[tuple[psutil.Process, Sequence[str]]]:
    """Return the processes whose first arguments are `options`, each with its other arguments."""
    found: list[tuple[psutil.Process, Sequence[str]]] = []
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(pid)
            arguments = tuple(process.cmdline()[1:])
            if arguments[: len(options)] == options:
                found.append((process, arguments[len(options) :]))
    return found
