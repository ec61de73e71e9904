"""Queries registries through the engine, so that its proxy, certificate and insecure-registry
settings apply. Only the check that a tag is unchanged does without it.
"""

import asyncio
from contextlib import suppress

from docker import APIClient
from requests.exceptions import Timeout

from swarmpy.core.container.images import DOCKER_HUB, registry_of, repository_of
from swarmpy.errors import EngineUnavailable, ImageMissing, InvalidInput, Unavailable
from swarmpy.interfaces.registry import RegistryImage
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.images.head import HEAD_TIMEOUT_S, head_digest
from swarmpy.runtime.docker.images.local import LocalImage, find_image
from swarmpy.runtime.docker.images.logins import auth_config, auth_headers, is_refusal, login_of
from swarmpy.runtime.docker.images.pull import RATE_LIMIT, engine_url, error_text

LOOKUP_TIMEOUT_S = 5
"""Limit for one registry request; an engine waits much longer for an unresponsive registry."""
RECENT_TAGS = 1000
LOGIN_ADVICE = "for a higher limit, use swarmpy registry login"


def look_up(client: APIClient, image: str, credential: RegistryCredential | None) -> RegistryImage:
    """Return what a tag or digest refers to at its registry. Raises ImageMissing.

    If the registry refuses `credential`, the host's `docker login` is tried.
    """
    try:
        response = client.get(
            engine_url(client, f"/distribution/{image}/json"),
            headers=auth_headers(image, credential),
            timeout=LOOKUP_TIMEOUT_S,
        )
    except Timeout:
        raise ImageMissing(
            f"{registry_of(image)} did not answer within {LOOKUP_TIMEOUT_S} s"
        ) from None
    if response.ok:
        found = response.json()
        platforms = (f"{one['os']}/{one['architecture']}" for one in found.get("Platforms") or ())
        return RegistryImage(str(found["Descriptor"]["digest"]), tuple(platforms))
    reason = error_text(response)
    if credential is not None and (response.status_code in {401, 403} or is_refusal(reason)):
        with suppress(ImageMissing):
            return look_up(client, image, None)
    if credential is None and RATE_LIMIT.search(reason):
        reason += f"; {LOGIN_ADVICE}"
    raise ImageMissing(reason)


def is_at_registry(
    client: APIClient, reference: str, image: LocalImage, credential: RegistryCredential | None
) -> bool:
    """Return whether a local image is known to be in the repository that `reference` names.

    The registry is queried only if the engine cannot tell, and counts only if it confirms.
    """
    if image.is_from_registry or not image.digest:
        return image.is_from_registry
    try:
        look_up(client, f"{repository_of(reference)}@{image.digest}", credential)
    except ImageMissing:
        return False
    return True


class DockerImageResolver:
    """Implements `ImageResolver`.

    It has its own connection and threads: a slow registry does not delay container operations.
    """

    def __init__(self, docker_host: str | None) -> None:
        self._engine = Engine(docker_host)
        self._heads = Engine(docker_host)
        """Has its own threads, because a firewall may drop direct requests."""
        self._recent: dict[str, RegistryImage] = {}

    async def is_local_only(self, image: str, credential: RegistryCredential | None) -> bool:
        def check(client: APIClient) -> bool:
            found = find_image(client, image)
            return found is not None and not is_at_registry(client, image, found, credential)

        # Not in the pool of the tag lookups, which an unresponsive registry can fill.
        checked = self._engine.submit(self._engine.pulls, "inspect an image", check)
        return await asyncio.wrap_future(checked)

    async def look_up(self, image: str, credential: RegistryCredential | None) -> RegistryImage:
        if known := self._recent.get(image):
            with suppress(TimeoutError, EngineUnavailable):
                head = self._heads.call("check a tag", lambda one: _head(one, image, credential))
                if await asyncio.wait_for(head, HEAD_TIMEOUT_S) == known.digest:
                    return known
        found = self._recent[image] = await self._engine.call(
            f"look up {image}", lambda client: look_up(client, image, credential)
        )
        if len(self._recent) > RECENT_TAGS:
            del self._recent[next(iter(self._recent))]
        return found

    async def verify_login(self, credential: RegistryCredential) -> None:
        await self._engine.call("verify a login", lambda client: _verify(client, credential))

    def close(self) -> None:
        self._engine.close()
        self._heads.close()


def _head(client: APIClient, image: str, credential: RegistryCredential | None) -> str:
    """Return "" instead of bypassing the engine's proxy or mirror."""
    info = client.info()
    mirrors = (info.get("RegistryConfig") or {}).get("Mirrors")
    if info.get("HttpsProxy") or (mirrors and registry_of(image) == DOCKER_HUB):
        return ""
    return head_digest(image, login_of(image, credential))


def _verify(client: APIClient, credential: RegistryCredential) -> None:
    # Not `client.login`, which would keep the credentials for later requests.
    try:
        response = client.post(
            engine_url(client, "/auth"), json=auth_config(credential), timeout=LOOKUP_TIMEOUT_S
        )
    except Timeout:
        raise Unavailable(f"no response within {LOOKUP_TIMEOUT_S} s") from None
    if response.ok:
        return
    reason = error_text(response)
    if response.status_code == 401 or is_refusal(reason):
        raise InvalidInput(
            f"{credential.registry} refused the login of {credential.username}: {reason}",
            remedy="check the username and password; nothing was stored",
        )
    raise Unavailable(reason)
