"""The interface to an engine's image store, for images that are pushed to the swarm."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol


class ImageStore(Protocol):
    """Images are named by tags. Every call raises EngineUnavailable if the engine fails."""

    async def layers(self, reference: str) -> Sequence[str] | None:
        """Return the digests of an image's uncompressed layers; None if there is no such image."""

    async def tag(self, reference: str, new_reference: str) -> None: ...

    async def untag(self, reference: str) -> bool:
        """Remove a tag, and the image with its last one. Return False if a container uses it."""

    async def load(self, reference: str, archive: Iterator[bytes]) -> None:
        """Load an archive in the format of `docker save` that contains the tag `reference`.

        `archive` is read in a thread.

        Raises:
            ImageMissing: the engine rejects the archive, or has no space for it.
        """

    async def save(self, reference: str, path: Path) -> None:
        """Write the archive of an image to a file."""
