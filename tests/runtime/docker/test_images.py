"""Pulls from a real registry: by tag or digest, with or without a login, with progress."""

from __future__ import annotations

import asyncio
import contextlib
import io
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from docker import APIClient
from docker.errors import ImageNotFound

from swarmpy.errors import ImageMissing
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import RegistryCredential, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_NEVER
from swarmpy.runtime.docker.images.registry import DockerImageResolver
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE, MakeRuntime
from tests.registry import Registry, serving

pytestmark = pytest.mark.engine

NOTHING = Dependencies({}, {}, {})
LOGIN = "me:hush-4711"


@pytest.fixture(scope="session")
def saved(docker_host: str) -> bytes:
    """A small image, as `docker save` writes it."""
    engine = APIClient(docker_host)
    try:
        return b"".join(engine.get_image(IMAGE))
    finally:
        engine.close()


@pytest.fixture
def registry() -> Registry:
    return Registry()


@pytest.fixture
def host(registry: Registry, docker_host: str) -> Iterator[str]:
    """The address of a running registry. Images pulled from it are removed afterwards."""
    with serving(registry) as address:
        yield address
    engine = APIClient(docker_host)
    for image in engine.images():
        names = [*(image["RepoTags"] or ()), *(image["RepoDigests"] or ())]
        for name in names:
            if name.startswith(address):
                with contextlib.suppress(ImageNotFound):
                    engine.remove_image(name, force=True)
    engine.close()


@pytest.fixture
def task(node_id: str) -> Callable[..., Task]:
    def make(image: str, number: int = 1, digest: str = "", **fields: Any) -> Task:
        container = ContainerSpec(image=image, command=["sleep", "600"], **fields)
        digests = {image: digest} if digest else {}
        return Task(
            id=f"{node_id}t{number}",
            service_name="web",
            slot=number,
            node_id=node_id,
            spec=TaskSpec(containers=[container]),
            image_digests=digests,
        )

    return make


@pytest.fixture
def runtime(docker_runtime: MakeRuntime, node_id: str) -> DockerRuntime:
    return docker_runtime(node_id)


def logged_in(registry: str, password: bytes = b"hush-4711") -> Dependencies:
    credential = RegistryCredential(registry=registry, username="me", password=password)
    return Dependencies({}, {}, {}, registries={registry: credential})


async def digests(runtime: DockerRuntime, task_id: str) -> dict[str, str]:
    container = await runtime.inspect(task_id)
    assert container is not None
    return dict(container.image_digests)


async def test_a_tag_is_pulled_once_and_its_digest_is_reported(
    runtime: DockerRuntime, registry: Registry, host: str, saved: bytes, task: Callable[..., Task]
) -> None:
    digest = registry.put("app", "1", saved)
    image = f"{host}/app:1"
    await asyncio.gather(*(runtime.prepare(task(image, n), NOTHING) for n in (1, 2, 3)))
    assert registry.pulls("/v2/app/manifests/1") == 1
    for number in (1, 2, 3):
        assert await digests(runtime, task(image, number).id) == {image: digest}


async def test_a_pinned_task_runs_its_digest_after_the_tag_moves(
    runtime: DockerRuntime, registry: Registry, host: str, saved: bytes, task: Callable[..., Task]
) -> None:
    old = registry.put("app", "1", saved)
    new = registry.put("app", "1", saved, layer=b"new")
    image = f"{host}/app:1"
    await runtime.prepare(task(image, 1), NOTHING)
    await runtime.prepare(task(image, 2, digest=old), NOTHING)
    assert await digests(runtime, task(image, 1).id) == {image: new}
    assert await digests(runtime, task(image, 2).id) == {image: old}


async def test_the_pull_policy_decides_when_to_pull(
    runtime: DockerRuntime, registry: Registry, host: str, saved: bytes, task: Callable[..., Task]
) -> None:
    old = registry.put("app", "1", saved)
    image = f"{host}/app:1"
    with pytest.raises(ImageMissing, match="its pull policy is never"):
        await runtime.prepare(task(image, 1, pull_policy=PULL_POLICY_NEVER), NOTHING)
    assert registry.requests == []
    await runtime.prepare(task(image, 2), NOTHING)
    new = registry.put("app", "1", saved, layer=b"new")
    await runtime.prepare(task(image, 3), NOTHING)
    await runtime.prepare(task(image, 4, pull_policy=PULL_POLICY_NEVER), NOTHING)
    await runtime.prepare(task(image, 5, pull_policy=PULL_POLICY_ALWAYS), NOTHING)
    found = [(await digests(runtime, task(image, n).id))[image] for n in (2, 3, 4, 5)]
    assert found == [old, old, old, new]


async def test_a_private_registry_needs_a_login(
    runtime: DockerRuntime, registry: Registry, host: str, saved: bytes, task: Callable[..., Task]
) -> None:
    registry.login = LOGIN
    digest = registry.put("app", "1", saved)
    image = f"{host}/app:1"
    with pytest.raises(ImageMissing) as refused:
        await runtime.prepare(task(image), NOTHING)
    assert f"swarmpy registry login {host}" in refused.value.remedy
    with pytest.raises(ImageMissing) as refused:
        await runtime.prepare(task(image), logged_in(host, b"wrong-0815"))
    assert "that me has access to it" in refused.value.remedy
    assert "wrong-0815" not in str(refused.value) + refused.value.remedy
    await runtime.prepare(task(image), logged_in(host))
    assert await digests(runtime, task(image).id) == {image: digest}


async def test_pull_progress_is_reported(
    runtime: DockerRuntime, registry: Registry, host: str, saved: bytes, task: Callable[..., Task]
) -> None:
    registry.put("app", "1", saved, layer=random.Random(1).randbytes(4_000_000))
    registry.chunk_pause_s = 0.03
    wanted = task(f"{host}/app:1")
    preparing = asyncio.get_running_loop().create_task(runtime.prepare(wanted, NOTHING))
    messages: list[str] = []
    while not preparing.done():
        message = runtime.progress(wanted.id)
        if message and message not in messages:
            messages.append(message)
        await asyncio.sleep(0.01)
    await preparing
    assert any(
        message.startswith("pulling ") and message.endswith(" MB") for message in messages
    ), messages
    assert runtime.progress(wanted.id) == ""


@pytest.fixture
def engine(docker_host):
    with contextlib.closing(APIClient(docker_host)) as client:
        yield client


@pytest.fixture
def resolver(docker_host):
    with contextlib.closing(DockerImageResolver(docker_host)) as created:
        yield created


def build(engine, image, version):
    """Build an image on the engine, and return its id."""
    dockerfile = io.BytesIO(f"FROM {IMAGE}\nLABEL build={image}-{version}\n".encode())
    list(engine.build(fileobj=dockerfile, tag=image, rm=True))
    return engine.inspect_image(image)["Id"]


async def image_id(runtime, engine, wanted):
    container = await runtime.inspect(wanted.id)
    return engine.inspect_container(container.container_id)["Image"]


async def test_a_local_build_has_no_digest_and_follows_a_rebuild(
    runtime, engine, registry, host, task
):
    image = f"{host}/never-pushed:1"
    for number in (1, 2):
        built = build(engine, image, number)
        await runtime.prepare(task(image, number), NOTHING)
        assert await digests(runtime, task(image, number).id) == {}
        assert await image_id(runtime, engine, task(image, number)) == built
    assert registry.requests == []


async def test_a_pulled_digest_is_reported_after_a_restart_but_not_for_a_build_over_it(
    docker_runtime, node_id, engine, registry, host, saved, task
):
    image, digest = f"{host}/app:1", registry.put("app", "1", saved, layer=b"pulled")
    await docker_runtime(node_id).prepare(task(image, 1), NOTHING)
    restarted = docker_runtime(node_id)
    await restarted.prepare(task(image, 2), NOTHING)
    assert await digests(restarted, task(image, 2).id) == {image: digest}
    engine.tag(image, f"{host}/other", "1")
    build(engine, image, 1)
    for number, local in ((3, image), (4, f"{host}/other:1")):
        await restarted.prepare(task(local, number), NOTHING)
        assert await digests(restarted, task(local, number).id) == {}


async def test_only_an_image_that_its_registry_lacks_is_local(
    resolver, engine, registry, host, saved
):
    image = f"{host}/app:1"
    registry.put("app", "1", saved, layer=b"first")
    assert not await resolver.is_local_only(image, None)
    engine.pull(image)
    new = registry.put("app", "1", saved, layer=b"second")
    assert not await resolver.is_local_only(image, None)
    assert await resolver.digest(image, None) == new
    build(engine, image, 1)
    assert await resolver.is_local_only(image, None)
    assert await resolver.is_local_only(IMAGE, None)


async def test_a_pod_refreshes_a_pulled_latest_image_and_keeps_a_built_one(
    runtime, engine, registry, host, saved, task
):
    image = f"{host}/app:latest"
    pods = [task(image, n, name="app", pull_policy=PULL_POLICY_ALWAYS) for n in (1, 2)]
    for pod in pods:
        pod.spec.pod.SetInParent()
    registry.put("app", "latest", saved, layer=b"first")
    engine.pull(image)
    new = registry.put("app", "latest", saved, layer=b"second")
    await runtime.prepare(pods[0], NOTHING)
    assert await digests(runtime, pods[0].id) == {image: new}
    built = build(engine, image, 1)
    await runtime.prepare(pods[1], NOTHING)
    assert await image_id(runtime, engine, pods[1]) == built
