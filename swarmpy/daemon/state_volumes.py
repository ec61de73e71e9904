"""Keeps the process runtime's volumes when the rest of a state directory is removed.

They are the user's data, like an engine's volumes, and are reattached when the host rejoins.
"""

import contextlib
import shutil
from pathlib import Path

VOLUMES = Path("runtime", "volumes")


def remove_state(state_dir: Path) -> None:
    """Remove a state directory, except for its volumes. Errors are ignored."""
    if not any((state_dir / VOLUMES).glob("*")):
        shutil.rmtree(state_dir, ignore_errors=True)
        return
    for path in _other_entries(state_dir):
        shutil.rmtree(path, ignore_errors=True)
        with contextlib.suppress(OSError):
            path.unlink()


def holds_only_volumes(state_dir: Path) -> bool:
    """Return whether a state directory is as `remove_state` leaves one that has volumes."""
    return (state_dir / VOLUMES).is_dir() and not _other_entries(state_dir)


def _other_entries(state_dir: Path) -> list[Path]:
    kept = state_dir / VOLUMES
    entries = (*state_dir.iterdir(), *kept.parent.iterdir())
    return [path for path in entries if path not in {kept, kept.parent}]
