"""The interface through which a manager queries image registries."""

from dataclasses import dataclass
from typing import Protocol

from swarmpy.pb.objects_pb2 import RegistryCredential


@dataclass(frozen=True, slots=True)
class RegistryImage:
    """What a registry reports for a tag."""

    digest: str
    platforms: tuple[str, ...] = ()
    """Each is "OS/ARCHITECTURE"; empty if they are unknown."""


class ImageResolver(Protocol):
    async def is_local_only(self, image: str, credential: RegistryCredential | None) -> bool:
        """Return whether this node has the image and it is not known to be at its registry.

        Contacts the registry only if the engine does not record pulls and pushes.

        Raises:
            EngineUnavailable: the engine does not answer.
        """

    async def look_up(self, image: str, credential: RegistryCredential | None) -> RegistryImage:
        """Return what the image's tag refers to at its registry now.

        Raises:
            ImageMissing: the registry is unreachable, refuses the login, or has no such tag.
            EngineUnavailable: the engine does not answer.
        """

    async def verify_login(self, credential: RegistryCredential) -> None:
        """Log in at the registry, without storing anything.

        Raises:
            InvalidInput: the registry refuses the credentials.
            Unavailable: the registry or the engine gave no verdict.
        """
