"""Writes the JSON files in which a runtime keeps its records."""

import json
import os
from pathlib import Path


def replace_json(path: Path, content: object) -> None:
    """Replace a file atomically. Raises OSError."""
    temporary = path.with_suffix(".new")
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    with temporary.open("w") as file:
        json.dump(content, file, sort_keys=True)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)
