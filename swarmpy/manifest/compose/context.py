"""What the readers of one Compose file share."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.container.image_build import ImageBuild
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.traefik.routers import Elsewhere
from swarmpy.manifest.tree import Place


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
