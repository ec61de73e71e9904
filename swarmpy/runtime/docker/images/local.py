"""Inspects the images that an engine has, and creates the pause image."""

from dataclasses import dataclass
from typing import Any

from docker import APIClient
from docker.errors import ImageNotFound

from swarmpy.core.container.images import canonical_repository
from swarmpy.core.container.pushed_images import is_engine_name
from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.errors import TaskRefused
from swarmpy.runtime.architecture import go_architecture
from swarmpy.runtime.docker.pod.pause_image import PROGRAM, image_tar

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}


@dataclass(frozen=True, slots=True)
class LocalImage:
    """An image that is present on the engine."""

    id: str
    digest: str
    """Its digest in the repository that it was looked up under; "" if it has none there."""
    is_from_registry: bool
    """The engine shows that it was pulled from or pushed to that repository.

    The classic image store assigns a digest only then. The containerd store uses the digest as the
    id and lists it for every tag, also of a local build, so there it shows nothing.
    """
    is_only_pushed: bool = False
    """It has only the names of pushed images, so a task must not get it by naming its id."""
    repositories: frozenset[str] = frozenset()
    """The canonical repositories of all its names."""


def find_image(client: APIClient, reference: str) -> LocalImage | None:
    try:
        found: dict[str, Any] = client.inspect_image(reference)  # type: ignore[no-untyped-call]
    except ImageNotFound:
        return None
    names = [*(found.get("RepoTags") or ()), *(found.get("RepoDigests") or ())]
    names = [name for name in names if not name.startswith("sha256:")]
    if names and all(map(is_engine_name, names)):
        return LocalImage(found["Id"], "", False, is_only_pushed=True)
    repositories = frozenset(map(canonical_repository, names))
    if "@" in reference:
        return LocalImage(found["Id"], reference.partition("@")[2], True, False, repositories)
    digests = (
        name.partition("@")[2]
        for name in found.get("RepoDigests") or ()
        if canonical_repository(name) == canonical_repository(reference)
    )
    digest = next(digests, "")
    return LocalImage(found["Id"], digest, digest not in {"", found["Id"]}, False, repositories)


def ensure_pause_image(client: APIClient) -> None:
    """Create the sandbox image if it is missing; it may have been pruned.

    Raises:
        TaskRefused: there is no pause program for the host's architecture.
    """
    if client.images(PAUSE_IMAGE):
        return
    architecture = go_architecture(client.info()["Architecture"])
    if architecture not in MACHINES:
        raise TaskRefused(
            f"pods require an {' or '.join(MACHINES)} node, but this node is {architecture}",
            remedy="add a placement constraint on node.platform.arch",
        )
    name, _, tag = PAUSE_IMAGE.partition(":")
    client.import_image_from_data(
        image_tar(MACHINES[architecture]),
        repository=name,
        tag=tag,
        changes=[f'ENTRYPOINT ["/{PROGRAM}"]'],
    )
