"""Empty and zero values in a Compose file reach the container, and differ from unset ones."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from docker import APIClient

from swarmpy.interfaces import Dependencies
from swarmpy.manifest.load import load_stack
from swarmpy.pb.objects_pb2 import Config, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, TaskSpec
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE, MakeRuntime
from tests.runtime.docker.test_devices import NOTHING, lines, run_to_exit

pytestmark = pytest.mark.engine

CONFIGS = "configs: {page: {content: text}}"
ECHO_IMAGE = "swarmpy/echo-defaults:1"


@pytest.fixture(scope="module")
def echo_image(docker_host: str) -> Iterator[None]:
    """An image that prints `entrypoint cmd` by default."""
    with APIClient(docker_host) as engine:
        container = engine.create_container(IMAGE, ["cmd"], entrypoint=["echo", "entrypoint"])
        engine.commit(container, *ECHO_IMAGE.split(":"))
        engine.remove_container(container)
        yield
        engine.remove_image(ECHO_IMAGE, force=True)


@pytest.fixture
def runtime(echo_image: None, docker_runtime: MakeRuntime, node_id: str) -> DockerRuntime:
    return docker_runtime(node_id)


def task_from(keys: str, directory: Path, node_id: str) -> Task:
    path = directory / "compose.yaml"
    path.write_text(f"services: {{web: {{image: '{ECHO_IMAGE}', {keys}}}}}\n{CONFIGS}")
    [service] = load_stack([path], name="shop", environment={}).spec.services
    spec = TaskSpec(containers=service.task.containers)
    return Task(id=f"{node_id}t", service_name="web", slot=1, node_id=node_id, spec=spec)


@pytest.mark.parametrize(
    ("keys", "output"),
    [
        ("entrypoint: null, command: null", b"entrypoint cmd"),
        ("command: [echo, hi]", b"entrypoint echo hi"),
        ("entrypoint: [], command: [echo, hi]", b"hi"),
        ("entrypoint: '', command: echo hi", b"hi"),
        ("command: []", b"entrypoint"),
        ("command: ''", b"entrypoint"),
    ],
)
async def test_an_empty_value_clears_the_default_of_the_image(
    keys: str, output: bytes, runtime: DockerRuntime, node_id: str, tmp_path: Path
) -> None:
    task = task_from(keys, tmp_path, node_id)
    await run_to_exit(runtime, task)
    assert await lines(runtime, task.id) == [output]


@pytest.mark.parametrize(("value", "grace_s"), [("0s", 0), ("null", 10), ("3s", 3)])
async def test_the_engine_gets_the_grace_period(
    value: str, grace_s: int, runtime: DockerRuntime, node_id: str, tmp_path: Path
) -> None:
    task = task_from(f"stop_grace_period: {value}", tmp_path, node_id)
    await runtime.prepare(task, NOTHING)
    container = await runtime.inspect(task.id)
    assert container is not None
    assert container.stop_grace_s == grace_s


@pytest.mark.parametrize(("mode", "bits"), [("0", b"0"), ("null", b"444"), ("256", b"400")])
async def test_a_file_gets_its_mode(
    mode: str, bits: bytes, runtime: DockerRuntime, node_id: str, tmp_path: Path
) -> None:
    keys = f"entrypoint: stat -c %a /page, configs: [{{source: page, mode: {mode}}}]"
    task = task_from(keys, tmp_path, node_id)
    task.spec.containers[0].configs[0].id = "c"
    configs = {"c": Config(id="c", spec=ConfigSpec(data=b"text"))}
    await runtime.prepare(task, Dependencies(configs, {}, {}))
    await runtime.start(task.id)
    await runtime.wait(task.id)
    assert await lines(runtime, task.id) == [bits]
