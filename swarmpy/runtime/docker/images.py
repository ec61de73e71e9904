"""Pulls images, tracks pull progress, and resolves tags to digests.

A task does not contact a registry for an image that is present, unless its pull policy requires it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import structlog
from docker import APIClient
from docker.errors import APIError, ImageNotFound
from docker.utils import parse_repository_tag
from requests.exceptions import Timeout

from swarmpy.core.container.images import (
    DOCKER_HUB,
    is_latest,
    pinned_reference,
    registry_of,
    repository_of,
)
from swarmpy.core.container.pull_secrets import pull_credentials
from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.errors import EngineUnavailable, ImageMissing, TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import RegistryCredential, Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_NEVER
from swarmpy.runtime.architecture import go_architecture
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.pause_image import PROGRAM, image_tar

MEGABYTE = 1_000_000


class PullProgress:
    """The progress of one pull. The pulling thread writes it, and any thread can read it."""

    def __init__(self) -> None:
        self._started = False
        self._layers: dict[str, tuple[int, int]] = {}
        """(downloaded bytes, total bytes) by layer id."""

    def record(self, event: Mapping[str, Any]) -> None:
        """Process one event of `POST /images/create`."""
        self._started = True
        layer, status = str(event.get("id", "")), event.get("status")
        detail = event.get("progressDetail") or {}
        if status == "Downloading" and detail.get("total", 0) > 0:
            self._layers[layer] = int(detail.get("current", 0)), int(detail["total"])
        elif status in {"Download complete", "Pull complete"} and layer in self._layers:
            total = self._layers[layer][1]
            self._layers[layer] = total, total

    def message(self) -> str:
        """Return a one-line progress message. The total grows as the engine discovers layers."""
        if not self._started:
            return "waiting for other image pulls to finish"
        layers = dict(self._layers).values()
        downloaded, total = (sum(layer[i] for layer in layers) for i in (0, 1))
        if not total:
            return "pulling"
        if downloaded >= total:
            return f"unpacking {_size(total)}"
        return f"pulling {100 * downloaded // total} % of {_size(total)}"


def _size(count: int) -> str:
    return f"{count / MEGABYTE:.0f} MB" if count >= MEGABYTE else f"{count / 1000:.0f} kB"


log = structlog.get_logger()

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
HUB_ADDRESS = "https://index.docker.io/v1/"
LOOKUP_TIMEOUT_S = 5
"""Limit for one registry lookup; an engine waits much longer for a registry that is silent."""


@dataclass(frozen=True, slots=True)
class Image:
    """An image that is present on the engine."""

    reference: str
    """The reference to create containers from."""
    digest: str
    """The registry digest ("sha256:..."); empty for an image that came from no registry."""


@dataclass(frozen=True, slots=True)
class _Pull:
    done: Future[None]
    progress: PullProgress


class Images:
    """Pulls images, sharing one pull among all tasks that need the same image."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._pulls: dict[tuple[str, bytes], _Pull] = {}
        """The pulls in progress, by image and credential. Used only on the event loop's thread."""
        self._waiting: dict[str, _Pull] = {}
        """The pull that each task is waiting for, by task id."""

    async def ensure(
        self,
        task_id: str,
        spec: ContainerSpec,
        digests: Mapping[str, str],
        registries: Mapping[str, RegistryCredential],
        pull_secrets: Sequence[RegistryCredential] = (),
    ) -> Image:
        """Return a container's image, pulling it if necessary. `digests` pins tags to digests.

        The pod's `pull_secrets` are tried in order, before the swarm's login for the registry.
        Cancelling the caller does not cancel the pull.

        Raises:
            ImageMissing: the pull failed, or the pull policy forbids it.
            EngineUnavailable: the engine does not respond.
        """
        if spec.image == PAUSE_IMAGE:
            await self._engine.change("create the pause image", ensure_pause_image)
        reference = pinned_reference(spec.image, digests)
        if spec.pull_policy != PULL_POLICY_ALWAYS:
            found = await self._find(reference)
            if found is not None:
                return found
            if spec.pull_policy == PULL_POLICY_NEVER:
                raise ImageMissing(
                    f"no image {reference} on this node, and its pull policy is never",
                    remedy=f"run `docker pull {reference}` on this node, or change the policy",
                )
        login = registries.get(registry_of(reference))
        logins: list[RegistryCredential | None] = [*pull_secrets]
        *others, last = logins if logins and login is None else [*logins, login]
        for credential in others:
            with suppress(ImageMissing):
                await self._wait_for_pull(task_id, reference, credential)
                break
        else:
            await self._wait_for_pull(task_id, reference, last)
        found = await self._find(reference)
        if found is None:
            raise EngineUnavailable(f"image {reference} was removed right after it was pulled")
        return found

    async def ensure_for_pod(
        self, task: Task, spec: ContainerSpec, dependencies: Dependencies
    ) -> Image:
        """Like `ensure`, with the pod's pull secrets.

        Kubernetes defaults the pull policy of `latest` to Always. Such an image is taken from the
        node if it was built there, or if the pull fails.
        """
        secrets = (dependencies.find("secret", entry) for entry in task.spec.pod.pull_secrets)
        credentials = pull_credentials(spec.image, (one for one in secrets if one is not None))
        local = None
        if spec.pull_policy == PULL_POLICY_ALWAYS and is_latest(spec.image):
            local = await self._find(pinned_reference(spec.image, task.image_digests))
        if local is not None and not local.digest:
            return local
        try:
            return await self.ensure(
                task.id, spec, task.image_digests, dependencies.registries, credentials
            )
        except ImageMissing as error:
            if local is None:
                raise
            log.warning("image_not_refreshed", image=spec.image, error=error.message)
            return local

    def progress(self, task_id: str) -> str:
        """Return the progress of the pull that a task is waiting for, or ""."""
        pull = self._waiting.get(task_id)
        return "" if pull is None else pull.progress.message()

    async def _find(self, reference: str) -> Image | None:
        found = await self._engine.call("inspect an image", lambda c: _inspect(c, reference))
        if found is None:
            return None
        return Image(reference, _digest(reference, found.get("RepoDigests") or ()))

    async def _wait_for_pull(
        self, task_id: str, reference: str, credential: RegistryCredential | None
    ) -> None:
        key = (reference, b"" if credential is None else credential.SerializeToString())
        pull = self._pulls.get(key)
        if pull is None:
            log.info("image_pull", image=reference, login=credential is not None)
            progress = PullProgress()
            done = self._engine.submit(
                self._engine.pulls,
                f"pull {reference}",
                _pull(reference, credential, progress.record),
                ImageMissing,
            )
            pull = self._pulls[key] = _Pull(done, progress)
        self._waiting[task_id] = pull
        try:
            await asyncio.shield(asyncio.wrap_future(pull.done))
        finally:
            self._waiting.pop(task_id, None)
            if pull.done.done() and self._pulls.get(key) is pull:
                del self._pulls[key]


class DockerImageResolver:
    """Implements `ImageResolver` with the engine's distribution endpoint, so that the engine's
    proxy, certificate and insecure-registry settings apply.

    It has its own connection and threads: a slow registry does not delay container operations.
    """

    def __init__(self, docker_host: str | None) -> None:
        self._engine = Engine(docker_host)

    async def is_local_only(self, image: str) -> bool:
        # Not in the pool of the lookups, which a silent registry can fill.
        inspected = self._engine.submit(
            self._engine.pulls, "inspect an image", lambda client: _inspect(client, image)
        )
        found = await asyncio.wrap_future(inspected)
        return found is not None and not _digest(image, found.get("RepoDigests") or ())

    async def digest(self, image: str, credential: RegistryCredential | None) -> str:
        def look_up(client: APIClient) -> str:
            client.timeout = LOOKUP_TIMEOUT_S
            login = None if credential is None else _login(credential)
            try:
                found = client.inspect_distribution(image, auth_config=login)  # type: ignore[no-untyped-call]
            except Timeout:
                raise ImageMissing(
                    f"{registry_of(image)} did not answer within {LOOKUP_TIMEOUT_S} s"
                ) from None
            except APIError as error:
                raise ImageMissing(" ".join(str(error.explanation or error).split())) from error
            return str(found["Descriptor"]["digest"])

        return await self._engine.call(f"look up {image}", look_up)

    def close(self) -> None:
        self._engine.close()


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


def _inspect(client: APIClient, reference: str) -> dict[str, Any] | None:
    try:
        found: dict[str, Any] = client.inspect_image(reference)  # type: ignore[no-untyped-call]
    except ImageNotFound:
        return None
    return found


def _pull(
    reference: str,
    credential: RegistryCredential | None,
    on_event: Callable[[Mapping[str, Any]], None],
) -> Callable[[APIClient], None]:
    """Return a function that pulls the image."""

    def pull(client: APIClient) -> None:
        repository, tag = parse_repository_tag(reference)
        login = None if credential is None else _login(credential)
        try:
            for event in client.pull(
                repository, tag or "latest", stream=True, decode=True, auth_config=login
            ):
                if "error" in event:
                    raise _pull_error(reference, str(event["error"]), credential)
                on_event(event)
        except APIError as error:
            raise _pull_error(reference, str(error.explanation or error), credential) from error

    return pull


def _login(credential: RegistryCredential) -> dict[str, str]:
    """Return the credentials for the X-Registry-Auth header."""
    name = credential.registry
    return {
        "username": credential.username,
        "password": credential.password.decode(),
        "serveraddress": HUB_ADDRESS if name == DOCKER_HUB else name,
    }


def _pull_error(image: str, reason: str, credential: RegistryCredential | None) -> ImageMissing:
    registry = registry_of(image)
    remedy = f"check the name, run `swarmpy registry login {registry}` if the image is private"
    if credential is not None:
        remedy = f"check the name and that {credential.username} has access to it at {registry}"
    # The Kubernetes API derives ErrImagePull from the prefix "no image", also for older nodes.
    return ImageMissing(
        f"no image {image} on this node, and the pull failed: {reason}",
        remedy=f"{remedy}, or run `docker pull {image}` on this node",
    )


def _digest(reference: str, repo_digests: Any) -> str:
    """Return the image's digest in the repository that `reference` names."""
    if "@" in reference:
        return reference.partition("@")[2]
    wanted = _short(repository_of(reference))
    for entry in repo_digests:
        repository, _, digest = str(entry).partition("@")
        if _short(repository) == wanted:
            return digest
    return ""


def _short(repository: str) -> str:
    """Return a repository name in the engine's short form."""
    return repository.removeprefix(f"{DOCKER_HUB}/").removeprefix("library/")
