"""The record of pulled images, the engine's directories, log limits, and task files."""

import asyncio
import contextlib
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from docker import APIClient

from swarmpy.errors import ImageMissing, TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Secret, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, SecretSpec, TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, PULL_POLICY_NEVER, FileReference, Mount
from swarmpy.runtime.docker import containers
from swarmpy.runtime.docker.config import TASK_LABEL
from swarmpy.runtime.docker.default_limits import limited, needs_engine_defaults, raised_open_files
from swarmpy.runtime.docker.images.records import PullRecord, PullRecords
from swarmpy.runtime.docker.storage import data_roots, is_only_pulled
from swarmpy.runtime.task_files import memory_directory
from tests.conformance.conftest import IMAGE

GOLDEN = Path(__file__).with_name("golden") / "images-1.json"
CLOCK = SimpleNamespace(now=lambda: 1000.0)
NOTHING = Dependencies({}, {}, {})
LIMITS = {"max-size": "10m", "max-file": "5"}


def test_records_are_written_and_read_in_format_1(tmp_path):
    records = PullRecords(tmp_path / "images.json", CLOCK)
    records.add("sha256:aa", "r.example/app@sha256:dd", is_new=True)
    records.add("sha256:aa", "app:1", is_new=False)
    records.add("sha256:bb", "mine:1", is_new=False)
    records.add("sha256:cc", "gone:1", is_new=True)
    records.forget(["sha256:cc", "sha256:unknown"])
    assert (tmp_path / "images.json").read_bytes() == GOLDEN.read_bytes()
    assert PullRecords(GOLDEN, CLOCK).all() == records.all()


def test_an_image_is_restricted_while_only_logins_of_namespaces_have_pulled_it(tmp_path):
    records = PullRecords(tmp_path / "images.json", CLOCK)
    pulls = {"private": ["a", "b"], "public": ["a", ""], "shared first": ["", "a"]}
    for image_id, namespaces in pulls.items():
        for i, namespace in enumerate(namespaces):
            records.add(image_id, "app:1", is_new=not i, namespace=namespace)
    records.add("preloaded", "app:1", is_new=False, namespace="a")
    golden = GOLDEN.with_name("images-1-namespaces.json")
    assert (tmp_path / "images.json").read_bytes() == golden.read_bytes()
    read = PullRecords(golden, CLOCK).all()
    assert {key: one.namespaces for key, one in read.items() if one.namespaces} == {
        "private": ("a", "b")
    }


@pytest.mark.parametrize(
    "content",
    [b"", b"\xff", b"[]", b'{"format": 2, "images": {}}', b'{"format": 1, "images": {"a": 1}}'],
)
def test_unreadable_records_claim_no_image(tmp_path, content):
    (tmp_path / "images.json").write_bytes(content)
    assert PullRecords(tmp_path / "images.json", CLOCK).all() == {}


def test_records_stay_in_memory_if_they_cannot_be_saved(tmp_path):
    (tmp_path / "file").touch()
    records = PullRecords(tmp_path / "file" / "images.json", CLOCK)
    records.add("sha256:aa", "app:1", is_new=True)
    assert records.all()["sha256:aa"].owned


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ([], True),
        (["app:latest", "app@sha256:dd"], True),
        (["app:latest", "app:mine"], False),
        (["app:latest", "r.example/app@sha256:dd"], False),
    ],
)
def test_a_name_from_someone_else_protects_an_image(names, expected):
    assert is_only_pulled(names, PullRecord(("docker.io/library/app",), True, 0)) is expected
    assert not is_only_pulled(names, PullRecord(("app",), False, 0))
    assert not is_only_pulled(names, None)


def log_config(driver="", **options):
    return {"Type": driver, "Config": {key.replace("_", "-"): v for key, v in options.items()}}


@pytest.mark.parametrize(
    ("requested", "engine", "options"),
    [
        ({}, log_config("json-file"), LIMITS),
        ({}, log_config("json-file", labels="a"), LIMITS),
        ({}, log_config("json-file", max_file="2"), {"max-size": "10m"}),
        (log_config(tag="x"), log_config("json-file"), {**LIMITS, "tag": "x"}),
        (log_config("json-file"), log_config("local", max_size="1m"), LIMITS),
        ({}, log_config("json-file", max_size="1g"), None),
        ({}, log_config("journald"), None),
        ({}, log_config("local"), None),
        (log_config(max_size="1m"), log_config("json-file"), None),
        (log_config("syslog"), log_config("json-file"), None),
    ],
)
def test_logs_are_limited_unless_the_service_or_the_engine_configures_them(
    requested, engine, options
):
    expected = requested if options is None else {"Type": "json-file", "Config": options}
    assert limited(requested, engine) == expected
    assert options is None or needs_engine_defaults(requested)


# --- with an engine


@pytest.fixture
def engine(docker_host):
    with contextlib.closing(APIClient(docker_host)) as client:
        yield client


def make_task(node_id, number, image=IMAGE, **fields):
    container = ContainerSpec(image=image, **fields)
    return Task(
        id=f"{node_id}t{number}",
        slot=number,
        node_id=node_id,
        spec=TaskSpec(containers=[container]),
    )


@pytest.mark.engine
def test_the_first_data_root_holds_the_image_layers(engine):
    info = engine.info()
    roots = data_roots(info)
    layers = "io.containerd.content.v1.content" if len(roots) == 2 else info["Driver"]
    assert (Path(roots[0]) / layers).is_dir()
    assert roots[-1] == info["DockerRootDir"]


@pytest.mark.parametrize(
    ("soft", "hard", "expected"),
    [(1024, 524_288, 65_536), (1024, 4096, 4096), (4096, 4096, None), (1 << 20, 1 << 20, None)],
)
def test_the_limit_of_open_files_rises_within_the_hard_one_and_never_falls(soft, hard, expected):
    ulimit = expected and {"Name": "nofile", "Soft": expected, "Hard": hard}
    assert raised_open_files(soft, hard) == ulimit


@pytest.mark.engine
async def test_containers_get_log_limits_and_are_measured(docker_runtime, node_id, engine):
    runtime = docker_runtime(node_id)
    script = "head -c 300000 /dev/zero > /file; seq 20000"
    plain = make_task(node_id, 1, command=["sh", "-c", script])
    own = make_task(node_id, 2, log_options={"max-size": "1m"}, mounts=[Mount(target="/data")])
    configs = []
    for task in (plain, own):
        await runtime.prepare(task, NOTHING)
        inspected = engine.inspect_container((await runtime.inspect(task.id)).container_id)
        configs.append(inspected["HostConfig"]["LogConfig"]["Config"])
    assert configs == [LIMITS, {"max-size": "1m"}]
    assert engine.containers(all=True, filters={"name": f"defaults-{node_id}"}) == []
    await runtime.start(plain.id)
    await runtime.wait(plain.id)

    storage = await runtime.storage(measure=True)
    assert storage.warnings == []
    by_task = {item.task_id: item for item in storage.containers}
    assert [by_task[task.id].has_own_volumes for task in (plain, own)] == [False, True]
    assert by_task[plain.id].size_bytes >= 300_000
    assert by_task[plain.id].log_bytes >= 100_000
    [image] = [one for one in storage.images if IMAGE in one.names]
    assert image.containers >= 2
    assert not image.pulled
    assert storage.images_bytes > 0
    assert storage.volumes.count >= 1


@pytest.mark.engine
async def test_a_slow_listing_counts_towards_the_time_for_measuring(
    docker_runtime, node_id, monkeypatch
):
    """Otherwise the report misses the leader's deadline, and a busy node cannot be pruned."""
    list_images = APIClient.images

    def list_slowly(client, **options):
        time.sleep(1)
        return list_images(client, **options)

    monkeypatch.setattr("swarmpy.runtime.docker.storage.MEASURE_TIMEOUT_S", 1)
    monkeypatch.setattr(APIClient, "images", list_slowly)
    storage = await docker_runtime(node_id).storage(measure=True)
    assert storage.warnings == ["the engine measured no sizes within 1 s"]
    assert any(IMAGE in image.names for image in storage.images)


@pytest.mark.engine
async def test_a_warning_of_the_engine_is_reported(docker_runtime, node_id):
    runtime, task = docker_runtime(node_id), make_task(node_id, 1)
    task.spec.containers[0].host.no_oom_kill = True  # without a memory limit, or with cgroup v2
    await runtime.prepare(task, NOTHING)
    assert any("oom" in text.lower() for text in (await runtime.inspect(task.id)).warnings)


@pytest.mark.engine
async def test_only_an_absent_time_zone_file_is_omitted(
    docker_runtime, node_id, engine, monkeypatch
):
    monkeypatch.setattr(containers, "TIMEZONE_PATH", "/etc/absent-timezone")
    runtime, good, bad = docker_runtime(node_id), make_task(node_id, 1), make_task(node_id, 2)
    for task, other in ((good, "/etc/passwd"), (bad, "/etc/absent-other")):
        for path in ("/etc/absent-timezone", other):
            task.spec.containers[0].mounts.add(type=MOUNT_TYPE_BIND, source=path, target=path)
    await runtime.prepare(good, NOTHING)
    [created] = engine.containers(all=True, filters={"label": f"{TASK_LABEL}={good.id}"})
    assert [one["Source"] for one in created["Mounts"]] == ["/etc/passwd"]
    with pytest.raises(TaskRefused, match="/etc/absent-other does not exist"):
        await runtime.prepare(bad, NOTHING)


@pytest.mark.engine
async def test_secret_files_are_removed_before_and_without_a_container(
    docker_runtime, node_id, tmp_path
):
    runtime = docker_runtime(node_id)
    needs = Dependencies({}, {"s": Secret(id="s", spec=SecretSpec(name="key", data=b"x"))}, {})
    secrets = [FileReference(id="s", name="key", target="/run/secrets/key")]
    exited = make_task(node_id, 1, command=["echo", "done"], secrets=secrets)
    rejected = make_task(node_id, 2, "absent:1", secrets=secrets, pull_policy=PULL_POLICY_NEVER)
    await runtime.prepare(exited, needs)
    with pytest.raises(ImageMissing):
        await runtime.prepare(rejected, needs)
    root = memory_directory(node_id, tmp_path / node_id / "files")

    async def on_host():
        return await asyncio.to_thread(lambda: sorted(path.name for path in root.iterdir()))

    assert await on_host() == [exited.id, rejected.id]
    await runtime.containers()
    assert await on_host() == [exited.id]
    await runtime.start(exited.id)
    await runtime.wait(exited.id)
    runtime.remove_files(exited.id)
    assert await on_host() == []
    assert (await runtime.inspect(exited.id)).exit.code == 0
