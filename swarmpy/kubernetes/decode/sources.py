"""Finds the texts of manifests: files, directories and standard input, as `-f` names them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from swarmpy.errors import InvalidInput
from swarmpy.manifest.text_file import name_of, read_text

ENDINGS = frozenset({".json", ".yaml", ".yml", ".ymal", ".yam"})
"""Of files that are read in a directory; a slip of the pen hides none."""


def read_sources(files: Sequence[str], *, recursive: bool = False) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each file. `-` is standard input.

    Raises:
        InvalidInput: no file is named, or a directory has none.
        InvalidManifest: one cannot be read.
    """
    if not files:
        raise InvalidInput("no manifest was given", remedy="-f FILE")
    for name in files:
        path = Path(name)
        if name.startswith(("http://", "https://")):
            raise InvalidInput(f"{name} is on another machine", remedy=f"curl -L {name} | ... -f -")
        elif path.is_dir():
            yield from _in_directory(path, recursive=recursive)
        else:
            yield name_of(path), read_text(path)


def _in_directory(directory: Path, *, recursive: bool) -> Iterator[tuple[str, str]]:
    found = directory.rglob("*") if recursive else directory.iterdir()
    files = sorted(path for path in found if path.suffix in ENDINGS and path.is_file())
    if not files:
        hint = "" if recursive else "; -R looks below it, too"
        raise InvalidInput(f"{directory} has no manifest in it", remedy=f"name a file{hint}")
    for path in files:
        yield str(path), read_text(path)
