"""Pulls from a real registry: by tag or digest, with or without a login, with progress."""

import asyncio
import contextlib
import io
import random
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from docker import APIClient
from docker.errors import ImageNotFound

from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import ImageMissing, InvalidInput, Unavailable, WrongState
from swarmpy.interfaces import Dependencies
from swarmpy.interfaces.registry import RegistryImage
from swarmpy.pb.objects_pb2 import RegistryCredential, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_NEVER
from swarmpy.runtime.docker.images.registry import DockerImageResolver
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE, MakeRuntime
from tests.support.servers.docker_registry import docker_registry
from tests.support.servers.registry import Registry, serving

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
        registry.pause.set()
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


async def test_a_restart_and_a_present_digest_need_no_registry_except_in_kubernetes(
    runtime: DockerRuntime, registry: Registry, host: str, saved: bytes, task: Callable[..., Task]
) -> None:
    digest, image = registry.put("app", "1", saved), f"{host}/app:1"
    await runtime.prepare(task(image), NOTHING)
    registry.login = LOGIN
    registry.requests.clear()
    pinned = task(image, 2, digest, pull_policy=PULL_POLICY_ALWAYS)
    again, moved, pod = (task(image, n, pull_policy=PULL_POLICY_ALWAYS) for n in (3, 4, 5))
    again.last_node_id = pod.last_node_id = again.node_id
    moved.last_node_id = "another"
    pod.spec.pod.SetInParent()
    for one in (pinned, again):
        await runtime.prepare(one, NOTHING)
        assert await digests(runtime, one.id) == {image: digest}
    assert registry.requests == []
    for one in (moved, pod):
        with pytest.raises(ImageMissing):
            await runtime.ensure_images(one, NOTHING)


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


async def test_an_image_pulled_with_a_namespaces_login_runs_only_there(
    docker_runtime, node_id, engine, registry, host, saved, task
):
    async def run(namespace, number, name, dependencies=NOTHING, **fields):
        wanted = task(name, number, **fields)
        wanted.stack_name = namespace
        await docker_runtime(node_id).prepare(wanted, dependencies)

    def own_login(namespace):
        dependencies = logged_in(host)
        dependencies.registries[host].namespace = namespace
        return dependencies

    registry.login = LOGIN
    image, digest = f"{host}/app:1", registry.put("app", "1", saved, layer=b"private")
    await run("a", 1, image, own_login("a"))
    identifier = engine.inspect_image(image)["Id"]
    for name in (image, f"{host}/app@{digest}", identifier, identifier[7:19]):
        with pytest.raises(ImageMissing, match="its pull policy is never"):
            await run("b", 2, name, pull_policy=PULL_POLICY_NEVER)
    for fields in ({}, {"digest": digest}):
        with pytest.raises(ImageMissing, match="the pull failed"):
            await run("b", 2, image, own_login("a"), **fields)
    await run("b", 2, image, own_login("b"))
    await run("c", 5, image, own_login("c"), digest=digest)
    registry.requests.clear()
    registry.login, registry.refused = "nobody:else", 0
    for number, namespace in ((3, "a"), (4, "b")):
        await run(namespace, number, image, digest=digest)
    assert (registry.requests, registry.refused) == ([], 0)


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
    assert await resolver.look_up(image, None) == RegistryImage(
        new, (f"linux/{engine.version()['Arch']}",)
    )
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


# --- time limits and rate limits


class SkippingClock(SystemClock):
    """Real time, plus what a test skips. Long sleeps are recorded and skipped."""

    def __init__(self):
        self.skipped_s = 0.0
        self.sleeps = []
        self.on_sleep = lambda: None

    def monotonic(self):
        return time.monotonic() + self.skipped_s

    async def sleep(self, seconds):
        if seconds < 5:
            await asyncio.sleep(seconds)
            return
        self.sleeps.append(seconds)
        self.skipped_s += seconds
        self.on_sleep()


@pytest.fixture
def clock():
    return SkippingClock()


@pytest.fixture
async def skipping(docker_host, node_id, tmp_path, clock):
    created = DockerRuntime(node_id, "127.0.0.1", docker_host, tmp_path, clock)
    yield created
    await created.remove_all()
    await created.close()


@pytest.mark.parametrize("kind", ["manifests", "blobs"])
async def test_stalled_pulls_time_out_and_block_no_other(
    skipping, clock, engine, registry, host, saved, task, kind
):
    registry.stalls = kind
    for name in ("stalled1", "stalled2", "stalled3", "app"):
        registry.put(name, "1", saved, layer=f"{name} {kind}".encode())
    stalled = asyncio.gather(
        *(skipping.prepare(task(f"{host}/stalled{n}:1", n), NOTHING) for n in (1, 2, 3)),
        return_exceptions=True,
    )
    async with asyncio.timeout(50):
        while len(set(registry.stalled)) < 3:
            await asyncio.sleep(0.05)
        if kind == "manifests":  # stalled layers also hold the download slots of an old engine
            clock.skipped_s += 5
            await skipping.prepare(task(f"{host}/app:1", 4), NOTHING)
            assert not stalled.done()
        while not stalled.done():
            clock.skipped_s += 61
            await asyncio.wait([stalled], timeout=0.3)
        if engine.version()["Version"].startswith("20."):
            registry.pause.set()  # it keeps the download slots of a cancelled pull
        await skipping.prepare(task(f"{host}/app:1", 4), NOTHING)
    for error in stalled.result():
        assert isinstance(error, ImageMissing)
        assert "no progress for" in error.message
        assert error.remedy == f"check {host} and this node's connection to it"


async def test_a_queued_pull_that_no_task_waits_for_is_skipped(
    skipping, clock, registry, host, saved, task
):
    clock.monotonic = lambda: 0.0  # the stalled pulls keep their slots
    registry.stalls = "manifests"
    for name in ("stalled1", "stalled2", "stalled3", "unwanted", "app"):
        registry.put(name, "1", saved, layer=f"{name} queued".encode())
    async with asyncio.timeout(50), asyncio.TaskGroup() as group:
        for n in (1, 2, 3):
            group.create_task(skipping.prepare(task(f"{host}/stalled{n}:1", n), NOTHING))
        while len(set(registry.stalled)) < 3:
            await asyncio.sleep(0.05)
        unwanted = task(f"{host}/unwanted:1", 4)
        queued = group.create_task(skipping.prepare(unwanted, NOTHING))
        while not skipping.progress(unwanted.id):
            await asyncio.sleep(0.05)
        queued.cancel()
        await asyncio.wait([queued])
        registry.pause.set()
    await skipping.prepare(task(f"{host}/app:1", 5), NOTHING)
    assert not [request for request in registry.requests if "unwanted" in request]


async def test_a_rate_limited_pull_backs_off_and_then_succeeds(
    skipping, clock, registry, host, saved, task
):
    registry.put("app", "1", saved, layer=b"limited")
    registry.is_rate_limited = True
    wanted, messages = task(f"{host}/app:1"), []
    with pytest.raises(ImageMissing) as refused:
        await skipping.prepare(wanted, NOTHING)
    assert clock.sleeps == pytest.approx([10, 20, 40, 80], abs=4)
    assert "rate limit" in refused.value.remedy
    assert "check the name" not in refused.value.remedy

    def lift_limit():
        messages.append(skipping.progress(wanted.id))
        registry.is_rate_limited = False

    clock.on_sleep = lift_limit
    await skipping.prepare(wanted, NOTHING)
    assert clock.sleeps[4:] == pytest.approx([160], abs=30), "the next task continues the back-off"
    assert messages[0].startswith(f"rate limited by {host}; retrying after ")
    assert "swarmpy registry login" in messages[0]


async def test_an_unchanged_tag_costs_no_pull_and_still_needs_its_login(
    resolver, registry, host, saved
):
    image, registry.login = f"{host}/app:1", "me:hush"
    login = RegistryCredential(registry=host, username="me", password=b"hush")
    registry.put("app", "1", saved, layer=b"first")
    first = await resolver.look_up(image, login)
    registry.requests.clear()
    assert await resolver.look_up(image, login) == first
    assert registry.requests == ["HEAD /v2/app/manifests/1"]
    with pytest.raises(ImageMissing):
        await resolver.look_up(image, None)
    second = registry.put("app", "1", saved, layer=b"second")
    assert await resolver.look_up(image, login) == RegistryImage(second, first.platforms)


# --- logins


async def test_only_a_refusal_by_the_registry_is_an_invalid_login(resolver, tmp_path):
    def login(password):
        return RegistryCredential(registry=address, username="me", password=password)

    with docker_registry(tmp_path, login=True) as (address, _):
        await resolver.verify_login(login(b"hush-4711"))
        with pytest.raises(InvalidInput, match="refused the login of me") as refused:
            await resolver.verify_login(login(b"wrong-0815"))
        assert "wrong-0815" not in refused.value.message
    with pytest.raises(Unavailable, match="connection refused"):
        await resolver.verify_login(login(b"hush-4711"))


# --- removal


async def pulled_ids(runtime):
    return {image.id for image in (await runtime.storage(measure=False)).images}


async def test_only_an_unused_image_that_the_node_pulled_can_be_removed(
    runtime, engine, registry, host, saved, task
):
    names, ids = ("plain", "running", "own", "tagged", "base"), {}
    for number, name in enumerate(names):
        image = f"{host}/{name}:1"
        registry.put(name, "1", saved, layer=f"removal {name}".encode())
        if name == "own":
            engine.pull(image)
        await runtime.prepare(task(image, number, pull_policy=PULL_POLICY_ALWAYS), NOTHING)
        ids[name] = engine.inspect_image(image)["Id"]
        if name != "running":
            await runtime.remove(task(image, number).id)
    engine.tag(ids["tagged"], f"{host}/tagged", "mine")
    dockerfile = io.BytesIO(f"FROM {host}/base:1\nLABEL mine=yes\n".encode())
    list(engine.build(fileobj=dockerfile, tag=f"{host}/child:1", rm=True))

    assert await pulled_ids(runtime) == {ids["plain"], ids["running"]}
    for name in ("running", "own", "tagged"):
        with pytest.raises(WrongState):
            await runtime.remove_image(ids[name])
        assert engine.inspect_image(f"{host}/{name}:1")["Id"] == ids[name]
    for _ in range(2):
        await runtime.remove_image(ids["plain"])
    assert ids["plain"] not in engine.images(quiet=True, all=True)
    assert await pulled_ids(runtime) == {ids["running"]}


async def test_an_image_with_several_names_or_none_is_removed(
    runtime, engine, registry, host, saved, task
):
    before = set(engine.images(quiet=True))
    for name, tag in (("app", "1"), ("app", "2"), ("copy", "1")):
        digest = registry.put(name, tag, saved, layer=b"many names")
    wanted = [task(f"{host}/app:1", 1), task(f"{host}/app:2", 2), task(f"{host}/copy:1", 3, digest)]
    for one in wanted:
        await runtime.prepare(one, NOTHING)
    for number in (4, 5):
        registry.put("moved", "1", saved, layer=f"moved {number}".encode())
        wanted.append(task(f"{host}/moved:1", number, pull_policy=PULL_POLICY_ALWAYS))
        await runtime.prepare(wanted[-1], NOTHING)
    for one in wanted:
        await runtime.remove(one.id)
    found = await pulled_ids(runtime)
    assert len(found) == 3
    for one in found:
        await runtime.remove_image(one)
    assert set(engine.images(quiet=True)) == before
