"""The interface through which a manager looks up image tags at their registries."""

from __future__ import annotations

from typing import Protocol

from swarmpy.pb.objects_pb2 import RegistryCredential


class ImageResolver(Protocol):
    async def is_local_only(self, image: str) -> bool:
        """Return whether this node has the image and it was never pulled or pushed.

        Contacts no registry.

        Raises:
            EngineUnavailable: the engine does not answer.
        """

    async def digest(self, image: str, credential: RegistryCredential | None) -> str:
        """Return the digest that the image's tag has at its registry now.

        Raises:
            ImageMissing: the registry is unreachable, refuses the login, or has no such tag.
            EngineUnavailable: the engine does not answer.
        """
