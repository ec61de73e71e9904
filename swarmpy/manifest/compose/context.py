"""What the readers of one Compose file share.

`external`: an object that is there already, and what it is called.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.container.images import ImageBuild
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.traefik.routers import Elsewhere
from swarmpy.manifest.tree import Fields, Place


def read_external(section: Reader) -> tuple[bool, str]:
    """Return whether an object is external, and the name it is given, if any.

    `external: {name: x}` is the older way to write `external: true` and `name: x`.
    """
    name = section.text("name")
    if not isinstance(section.value("external"), Fields):
        return section.boolean("external"), name
    inner = section.section("external")
    assert inner is not None, "it is a mapping"
    given = inner.text("name")
    inner.done()
    return True, name or given


@dataclass(frozen=True, slots=True)
class Context:
    stack: str
    directories: Mapping[str, Path]
    """File of the project -> where its relative paths begin."""
    environment: Mapping[str, str]
    profiles: frozenset[str]
    """Those whose services are wanted; "*" is all of them."""
    problems: Problems
    elsewhere: Elsewhere = tuple
    builds: list[ImageBuild] = field(default_factory=list)
    """Images to make before the stack is deployed."""
    written_secrets: list[str] = field(default_factory=list)
    """Secrets whose content stands in the file itself."""

    def stored_name(self, name: str) -> str:
        """Return what the stack's own object `name` is called in the swarm."""
        return f"{self.stack}_{name}"

    def path(self, text: str, place: Place) -> Path:
        """Return the path that `text` means where it is written. It may be another node's, so
        nobody looks here what is there.
        """
        found = Path.cwd() / self.directories[place.file] / Path(text).expanduser()
        return Path(os.path.normpath(found))
