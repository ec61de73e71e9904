"""Which images and containers a node removes."""

import pytest

from swarmpy.core.container.cleanup import (
    DAY_S,
    Workloads,
    expired_images,
    image_key,
    protected_images,
    prunable_containers,
    unused_images,
)
from swarmpy.core.validation.stack import validate_cluster_settings
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import CronJob, Revision, Service, StackRevision, Task
from swarmpy.pb.specs_pb2 import ClusterSpec, ImageCleanupPolicy
from swarmpy.pb.storage_pb2 import NodeStorage, StoredContainer, StoredImage
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED

GB = 10**9


def runs(image, init=""):
    return {"containers": [{"image": image}], "init_containers": [{"image": init}] if init else []}


@pytest.mark.parametrize(
    ("name", "key"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("index.docker.io/library/nginx:1", "docker.io/library/nginx:1"),
        ("docker.io/nginx:1", "docker.io/library/nginx:1"),
        ("me/app:1", "docker.io/me/app:1"),
        ("localhost:5000/app", "localhost:5000/app:latest"),
        ("app:1@sha256:aa", "sha256:aa"),
        ("sha256:aa", "sha256:aa"),
    ],
)
def test_spellings_of_one_image_have_one_key(name, key):
    assert image_key(name) == key


def test_everything_that_runs_or_can_be_rolled_back_to_is_protected():
    service = Service(
        spec={"task": runs("current", init="init")},
        image_pins={"digests": {"current": "sha256:1"}},
        previous_spec={"task": runs("previous")},
        previous_image_digests={"previous": "sha256:2"},
    )
    stack = {"services": [{"task": runs("stack")}], "cron_jobs": [{"job": {"task": runs("old")}}]}
    workloads = Workloads(
        services=[service],
        tasks=[
            Task(spec=runs("task"), status={"image_digests": {"task": "sha256:3"}}),
            Task(spec=runs("failed"), status={"state": TASK_STATE_FAILED}),
        ],
        cron_jobs=[CronJob(spec={"job": {"task": runs("cron")}})],
        revisions=[Revision(spec={"task": runs("rev")}, image_digests={"rev": "sha256:4"})],
        stack_revisions=[StackRevision(spec=stack, image_digests={"stack": "sha256:5"})],
    )
    tags = ("current", "init", "previous", "task", "cron", "rev", "stack", "old")
    assert protected_images(workloads) == {
        *map(image_key, tags),
        *(f"sha256:{number}" for number in range(1, 6)),
    }


def image(name, days=30.0, **fields):
    values = {"pulled": True, "size_bytes": 8 * GB, "names": [f"{name}:1"], **fields}
    return StoredImage(id=f"sha256:{name}", unused_s=days * DAY_S, **values)


def names(images):
    return [one.id.removeprefix("sha256:") for one in images]


def test_only_pulled_images_without_a_user_are_unused():
    storage = NodeStorage(
        images=[
            image("free"),
            image("own", pulled=False),
            image("used", containers=2),
            image("tag"),
            image("digest", names=["app@sha256:dd"]),
            image("id", names=[]),
        ]
    )
    protected = {image_key("tag:1"), "sha256:dd", "sha256:id"}
    stopped = StoredContainer(image_id="sha256:used")
    assert names(unused_images(storage, protected, [stopped])) == ["free"]
    assert names(unused_images(storage, protected, [stopped, stopped])) == ["free", "used"]


@pytest.mark.parametrize(
    ("free_gb", "policy", "expected"),
    [
        (50, {}, ["a"]),
        (21, {}, ["a"]),
        (20, {}, ["a", "b"]),
        (1, {}, ["a", "b", "c"]),
        (50, {"max_age_s": DAY_S}, ["a", "b", "c"]),
        (50, {"disk_threshold_percent": 50}, ["a", "b"]),
        (0, {"disk_threshold_percent": 100}, ["a"]),
        (0, {"disabled": True}, []),
    ],
)
def test_images_expire_by_age_and_oldest_first_on_a_full_disk(free_gb, policy, expected):
    storage = NodeStorage(
        file_systems=[{"total_bytes": 100 * GB, "free_bytes": free_gb * GB}],
        images=[image("c", 1), image("new", 0.001), image("a", 7), image("b", 2), image("kept")],
    )
    found = expired_images(storage, {image_key("kept:1")}, ImageCleanupPolicy(**policy))
    assert names(found) == expected


def test_a_task_with_a_running_container_or_its_own_volume_is_not_pruned():
    storage = NodeStorage(
        containers=[
            {"task_id": "ended"},
            {"task_id": "waiting"},
            {"task_id": "stopping", "running": True},
            {"task_id": "data"},
            {"task_id": "data", "has_own_volumes": True},
        ]
    )
    found = prunable_containers(storage, {"ended", "stopping", "data"})
    assert [item.task_id for item in found] == ["ended"]


@pytest.mark.parametrize(
    "policy", [{"max_age_s": -1}, {"max_age_s": float("nan")}, {"disk_threshold_percent": 101}]
)
def test_an_invalid_policy_is_refused(policy):
    with pytest.raises(InvalidInput, match="image_cleanup"):
        validate_cluster_settings(ClusterSpec(image_cleanup=policy))
