"""Reads and writes the JSON files in which a runtime keeps its records."""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import structlog

log = structlog.get_logger()


def read_records[T](path: Path, version: int, decode: Callable[[Any], T]) -> T | None:
    """Return what `decode` makes of a file of this format; None if it is missing or unreadable."""
    try:
        stored = json.loads(path.read_bytes())
        if stored["format"] == version:
            return decode(stored)
        error = f"unsupported format {stored['format']!r}"
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as failure:
        error = repr(failure)
    log.warning("records_unreadable", path=str(path), error=error)
    return None


def replace_json(path: Path, content: object) -> None:
    """Replace a file atomically. Raises OSError."""
    temporary = path.with_suffix(".new")
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    with temporary.open("w") as file:
        json.dump(content, file, sort_keys=True)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)
