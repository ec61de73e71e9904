"""Provides the image of a container, pulling it if necessary.

A task does not contact a registry for an image that is present, unless its pull policy requires it.

The exception is an image that was pulled only with other namespaces' logins. It counts as missing
under every name and id, so the task has to prove its access with a pull of its own.

Source: https://www.kubernetes.dev/resources/keps/2535/
"""

import asyncio
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from math import ceil

import structlog
from docker import APIClient

from swarmpy.concurrency.task_group import shielded
from swarmpy.core.container.images import (
    canonical_repository,
    is_latest,
    pinned_reference,
    registry_of,
)
from swarmpy.core.container.logins import LOGIN_COMMAND, logins_for
from swarmpy.core.container.pull_secrets import pull_credentials
from swarmpy.core.container.pushed_images import engine_reference, is_engine_name, subject_of
from swarmpy.core.findings.causes import coded
from swarmpy.core.model.pod import PAUSE_IMAGE, follows_kubernetes_rules
from swarmpy.core.model.service import NO_STACK
from swarmpy.errors import EngineUnavailable, ImageMissing
from swarmpy.interfaces import Clock, Dependencies
from swarmpy.pb.causes_pb2 import CAUSE_NEVER_PULL
from swarmpy.pb.objects_pb2 import RegistryCredential, Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_NEVER
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.images.local import LocalImage, ensure_pause_image, find_image
from swarmpy.runtime.docker.images.logins import LoginRefused, is_refusal
from swarmpy.runtime.docker.images.pull import Puller, PullProgress, RateLimited, pull_error
from swarmpy.runtime.docker.images.records import PullRecords
from swarmpy.runtime.docker.images.registry import LOGIN_ADVICE, is_at_registry, look_up

log = structlog.get_logger()

BACKOFF_FIRST_S = 10.0
BACKOFF_MAX_S = 300.0
RATE_LIMIT_ATTEMPTS = 5
"""Rate-limited pulls after which a task is rejected, so that another node can try."""


@dataclass(frozen=True, slots=True)
class Image:
    """An image that is present on the engine."""

    reference: str
    """The reference to create containers from."""
    digest: str
    """The digest ("sha256:..."); empty unless a registry is known to have it."""


@dataclass(frozen=True, slots=True)
class _Pull:
    done: Future[None]
    progress: PullProgress
    namespace: str
    """The owner of the login; empty if every namespace could make this pull."""


@dataclass(frozen=True, slots=True)
class _Backoff:
    delay_s: float
    until_s: float


def _must_pull(task: Task, spec: ContainerSpec, reference: str) -> bool:
    """A digest cannot change, and a restart keeps its image. In Kubernetes, Always covers both."""
    is_settled = "@" in reference or (task.last_node_id and task.last_node_id == task.node_id)
    return spec.pull_policy == PULL_POLICY_ALWAYS and (
        follows_kubernetes_rules(task.spec) or not is_settled
    )


class Images:
    """Pulls images, sharing one pull among all tasks that need the same image."""

    def __init__(self, engine: Engine, records: PullRecords, clock: Clock) -> None:
        self._engine = engine
        self._records = records
        self._clock = clock
        self._puller = Puller(clock, engine.closed)
        self._pulls: dict[tuple[str, bytes], _Pull] = {}
        """The pulls in progress, by image and credential. Changed only on the event loop."""
        self._waiting: dict[str, _Pull | str] = {}
        """By task id, the pull that it is waiting for, or why it cannot pull yet."""
        self._backoffs: dict[tuple[str, str], _Backoff] = {}
        """By registry and username, because each account has its own rate limit."""

    async def for_task(self, task: Task, spec: ContainerSpec, dependencies: Dependencies) -> Image:
        """Return the image of one of a task's containers. The agent has loaded a pushed one."""
        if spec.image in task.pushed_images:
            pushed = task.pushed_images[spec.image]
            return Image(engine_reference(subject_of(pushed)), pushed.content_id)
        if is_engine_name(spec.image):
            raise ImageMissing(
                f"no image {spec.image}: the name is reserved",
                remedy="use the name that `swarmpy image ls` shows",
            )
        found = (dependencies.find("secret", one) for one in task.spec.pod.pull_secrets)
        secrets = [secret for secret in found if secret is not None]
        logins: list[RegistryCredential | None] = [
            *pull_credentials(spec.image, secrets, task.stack_name or NO_STACK),
            *logins_for(dependencies.registries.values(), spec.image, task.stack_name),
        ]
        ensure = self._ensure_for_pod if follows_kubernetes_rules(task.spec) else self._ensure
        return await ensure(task, spec, logins or [None])

    async def _ensure(
        self,
        task: Task,
        spec: ContainerSpec,
        logins: Sequence[RegistryCredential | None],
        *,
        may_wait: bool = True,
    ) -> Image:
        """Return a container's image, pulling it if necessary.

        The `logins` are tried in order; None stands for the host's `docker login`, which is also
        tried if the registry refuses the last of them.
        With `may_wait`, the last one is retried while the registry limits the pull rate.
        Cancelling the caller does not cancel a pull that has started.

        Raises:
            ImageMissing: the pull failed, or the pull policy forbids it.
            EngineUnavailable: the engine does not respond.
        """
        if spec.image == PAUSE_IMAGE:
            await self._engine.change("create the pause image", ensure_pause_image)
        reference = pinned_reference(spec.image, task.image_digests)
        if not _must_pull(task, spec, reference):
            found = await self._find(reference, task)
            if found is not None:
                return found
            if spec.pull_policy == PULL_POLICY_NEVER:
                raise await self._never_pulled(reference, task.stack_name or NO_STACK)
        *others, last = logins
        for credential in others:
            with suppress(ImageMissing):
                await self._pull_with_backoff(task, reference, credential, may_wait=False)
                break
        else:
            await self._pull_or_fall_back(task, reference, last, may_wait=may_wait)
        found = await self._find(reference, task)
        if found is None:
            raise EngineUnavailable(f"image {reference} was removed right after it was pulled")
        return found

    async def _never_pulled(self, reference: str, namespace: str) -> ImageMissing:
        """Explain why `_find` failed, without the owner or the names of another's image."""
        local = await self._engine.call("inspect an image", lambda one: find_image(one, reference))
        if local is None or local.is_only_pushed:
            return ImageMissing(
                coded(
                    CAUSE_NEVER_PULL,
                    f"no image {reference} on this node, and its pull policy is never",
                ),
                remedy=f"run `docker pull {reference}` on this node, or change the policy",
            )
        is_name = canonical_repository(reference) in local.repositories
        login = LOGIN_COMMAND.format(registry_of(reference) if is_name else "REGISTRY", namespace)
        return ImageMissing(
            coded(
                CAUSE_NEVER_PULL,
                f"no image {reference} for namespace {namespace}: this node's copy was pulled with "
                "another namespace's login, and its pull policy is never",
            ),
            remedy=f"run {login}, and deploy the image by name with a policy that allows a pull",
        )

    async def _ensure_for_pod(
        self, task: Task, spec: ContainerSpec, logins: Sequence[RegistryCredential | None]
    ) -> Image:
        """Like `_ensure`, with an exception for the tag `latest`.

        Kubernetes defaults the pull policy of `latest` to Always. Such an image is taken from the
        node if it was built there, or if the pull fails.
        """
        local = None
        if spec.pull_policy == PULL_POLICY_ALWAYS and is_latest(spec.image):
            local = await self._find(pinned_reference(spec.image, task.image_digests), task)
        if local and not local.digest and not await self._is_at_registry(local.reference, logins):
            return local
        try:
            return await self._ensure(task, spec, logins, may_wait=local is None)
        except ImageMissing as error:
            if local is None:
                raise
            log.warning("image_not_refreshed", image=spec.image, error=error.message)
            return local

    async def local_digests(self, images: Sequence[str], namespace: str) -> dict[str, str]:
        """Implement `Runtime.image_digests`."""

        def inspect(client: APIClient) -> dict[str, str]:
            digests = {}
            for image in images:
                found = find_image(client, image)
                if found and not found.is_only_pushed and self._may_run(namespace, found):
                    digests[image] = found.digest
            return digests

        return await self._engine.call("inspect images", inspect)

    def progress(self, task_id: str) -> str:
        """Return the progress of the pull that a task is waiting for, or ""."""
        waiting = self._waiting.get(task_id, "")
        return waiting if isinstance(waiting, str) else waiting.progress.message()

    async def _find(self, reference: str, task: Task) -> Image | None:
        def find(client: APIClient) -> Image | None:
            found = find_image(client, reference)
            if found is None or found.is_only_pushed or not self._may_run(task.stack_name, found):
                return None
            self._records.mark_used([found.id])
            is_confirmed = found.is_from_registry or self._was_pulled(reference, found)
            return Image(reference, found.digest if is_confirmed else "")

        return await self._engine.read("inspect an image", (reference, task.stack_name), find)

    def _may_run(self, namespace: str, image: LocalImage) -> bool:
        """The engine has an image before its pull is recorded, so pulls in progress count too."""
        pulling = [
            pull.namespace
            for (reference, _), pull in self._pulls.copy().items()
            if not pull.done.done() and canonical_repository(reference) in image.repositories
        ]
        record = self._records.all().get(image.id)
        allowed = record.namespaces if record else pulling
        return not allowed or "" in allowed or (namespace or NO_STACK) in allowed

    def _was_pulled(self, reference: str, image: LocalImage) -> bool:
        record = self._records.all().get(image.id)
        pulled_from = map(canonical_repository, record.references if record else ())
        return canonical_repository(reference) in pulled_from

    async def _is_at_registry(
        self, reference: str, logins: Sequence[RegistryCredential | None]
    ) -> bool:
        def check(client: APIClient) -> bool:
            found = find_image(client, reference)
            return found is None or any(
                is_at_registry(client, reference, found, login) for login in logins
            )

        checked = self._engine.submit(self._engine.pulls, f"look up {reference}", check)
        return await asyncio.wrap_future(checked)

    async def _pull_or_fall_back(
        self, task: Task, reference: str, credential: RegistryCredential | None, *, may_wait: bool
    ) -> None:
        try:
            await self._pull_with_backoff(task, reference, credential, may_wait=may_wait)
        except LoginRefused as refused:
            log.warning("registry_login_refused", image=reference, error=refused.message)
            try:
                await self._pull_with_backoff(task, reference, None, may_wait=False)
            except ImageMissing as error:
                raise (refused if is_refusal(error.message) else error) from None

    async def _pull_with_backoff(
        self, task: Task, reference: str, credential: RegistryCredential | None, *, may_wait: bool
    ) -> None:
        """Pull an image. After a rate limit, all pulls of that account wait, increasingly long."""
        account = (registry_of(reference), credential.username if credential else "")
        for attempts_left in reversed(range(RATE_LIMIT_ATTEMPTS if may_wait else 1)):
            try:
                if may_wait and (backoff := self._backoffs.get(account)):
                    await self._wait_for_backoff(task.id, *account, backoff)
                await self._wait_for_pull(task, reference, credential)
            except RateLimited:
                self._extend_backoff(account)
                if not attempts_left:
                    raise
            else:
                self._backoffs.pop(account, None)
                return
            finally:
                self._waiting.pop(task.id, None)

    async def _wait_for_backoff(
        self, task_id: str, registry: str, username: str, backoff: _Backoff
    ) -> None:
        if (left_s := backoff.until_s - self._clock.monotonic()) > 0:
            message = f"rate limited by {registry}; retrying after {ceil(left_s)} s"
            self._waiting[task_id] = message if username else f"{message}; {LOGIN_ADVICE}"
            await self._clock.sleep(left_s)

    def _extend_backoff(self, account: tuple[str, str]) -> None:
        before, now_s = self._backoffs.get(account), self._clock.monotonic()
        if before is None or now_s >= before.until_s:  # concurrent failures count once
            delay_s = min(2 * before.delay_s, BACKOFF_MAX_S) if before else BACKOFF_FIRST_S
            self._backoffs[account] = _Backoff(delay_s, now_s + delay_s)
            log.warning("image_pull_rate_limited", registry=account[0], retry_s=delay_s)

    async def _wait_for_pull(
        self, task: Task, reference: str, credential: RegistryCredential | None
    ) -> None:
        self._pulls = {key: pull for key, pull in self._pulls.items() if not pull.done.done()}
        key = (reference, b"" if credential is None else credential.SerializeToString())
        if key not in self._pulls:
            log.info("image_pull", image=reference, login=credential is not None)
            progress = PullProgress()
            done = self._engine.submit(
                self._engine.pulls,
                f"pull {reference}",
                lambda client: self._pull(client, reference, credential, progress),
            )
            self._pulls[key] = _Pull(done, progress, credential.namespace if credential else "")
        pull = self._waiting[task.id] = self._pulls[key]
        try:
            await shielded(asyncio.wrap_future(pull.done))
        except ImageMissing as error:  # the remedy is per task, because namespaces share pulls
            namespace = task.stack_name or NO_STACK
            raise pull_error(reference, error.message, credential, namespace) from error
        finally:
            del self._waiting[task.id]
            if not pull.progress.started and pull not in self._waiting.values():
                pull.progress.is_abandoned = True
                if self._pulls.get(key) is pull:
                    del self._pulls[key]

    def _pull(
        self,
        client: APIClient,
        reference: str,
        credential: RegistryCredential | None,
        progress: PullProgress,
    ) -> None:
        present = self._puller.pull(client, reference, credential, progress)
        if (pulled := find_image(client, reference)) is not None:
            is_new, namespace = pulled.id not in present, credential.namespace if credential else ""
            record = self._records.all().get(pulled.id)
            owners = record.namespaces if record else ()
            if "@" in reference and owners and namespace not in owners:
                # Engine 20.10 answers a pull by digest from its cache, which proves no access.
                look_up(client, reference, credential)
            self._records.add(pulled.id, reference, is_new=is_new, namespace=namespace)
