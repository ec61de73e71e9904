"""Lists the files of a build context.

Source: https://docs.docker.com/build/concepts/context/#dockerignore-files
"""

import os
import posixpath
import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

RULES_MAX = 1000


def context_files(directory: Path, dockerignore: str) -> Iterator[Path]:
    """Yield what a build can read below a directory, parents first. No link is followed."""
    rules = _rules(dockerignore)
    for parent, directories, files in os.walk(directory):
        directories.sort()
        for path in (Path(parent, name) for name in sorted(directories + files)):
            parts = path.relative_to(directory).parts
            if next((keeps for keeps, rule in reversed(rules) if _matches(rule, parts)), True):
                yield path


def _rules(dockerignore: str) -> list[tuple[bool, list[str]]]:
    """Return whether each pattern keeps a file, and its components.

    The builder applies the file again, so a pattern that it may read differently keeps more.
    """
    rules = []
    for line in (x.strip() for x in dockerignore.split("\n") if not x.startswith("#")):
        keeps, pattern = line.startswith("!"), line.removeprefix("!").strip()
        if re.search(r"\\|\[[!^]|[^/]\*\*|\*\*[^/]", pattern):
            rules += [(True, ["*"])] if keeps else []
        elif pattern:
            pattern = posixpath.normpath(pattern).lstrip("/")
            rules.append((keeps, re.sub(r"\*\*$", "*", pattern).split("/")))
    return rules if len(rules) <= RULES_MAX else []


def _matches(rule: Sequence[str], parts: Sequence[str]) -> bool:
    """Return whether a pattern matches a path or one of its parents."""
    ends = [0]
    for pattern in rule:
        if pattern == "**":
            ends = list(range(ends[0], len(parts)))
        else:
            ends = [i + 1 for i in ends if i < len(parts) and fnmatchcase(parts[i], pattern)]
        if not ends:
            return False
    return True
