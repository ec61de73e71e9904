"""What a pushed image's name refers to, which configs are accepted, and what expires."""

import json

import pytest

from swarmpy.core.container.cleanup import DAY_S, Workloads
from swarmpy.core.container.pushed_images import (
    engine_reference,
    expirable_images,
    find_pushed,
    parse_config,
    removable_tags,
    used_ids,
)
from swarmpy.errors import InvalidInput
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.objects_pb2 import CronJob, Revision, StackRevision
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN
from tests.support import builders

OLD, NEW = (f"sha256:{digit * 64}" for digit in "01")
IMAGES = [
    PushedImage(id="old", name="app", content_id=OLD, superseded=True),
    PushedImage(id="new", name="app:latest", content_id=NEW),
]


@pytest.mark.parametrize(
    ("name", "pin", "expected"),
    [
        ("app", "", "new"),
        ("docker.io/library/app:latest", "", "new"),
        ("app", OLD, "old"),
        (f"app:latest@{OLD}", "", "old"),
        ("app", f"sha256:{'2' * 64}", None),
        ("app:2", "", None),
        ("r.example/app", "", None),
        (NEW, "", None),
    ],
)
def test_a_name_refers_to_its_pin_or_else_to_the_latest_push(name, pin, expected):
    found = find_pushed(IMAGES, name, {name: pin})
    assert (found and found.id) == expected


def test_revisions_and_cron_jobs_use_images():
    spec = {"task": builders.task_spec("app")}
    pinned = {"image_digests": {"app": OLD}}
    assert used_ids(IMAGES, Workloads(revisions=[Revision(spec=spec, **pinned)])) == {"old"}
    deployed = StackRevision(spec={"services": [spec]}, **pinned)
    assert used_ids(IMAGES, Workloads(stack_revisions=[deployed])) == {"old"}
    assert used_ids(IMAGES, Workloads(cron_jobs=[CronJob(spec={"job": spec})])) == {"new"}


def test_similar_namespaces_have_different_tags():
    assert len({engine_reference(f"{name}/{NEW}") for name in ("a_b", "a-b", "A.b", "a__b")}) == 4


def config(**changes):
    return json.dumps({"os": "linux", "architecture": "amd64", "rootfs": {}, **changes}).encode()


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"[]",
        b"\xff",
        b"[" * 100_000,
        config(rootfs=None),
        config(architecture="\x1b[2J"),
        config(os=1),
        config(RootFS={"diff_ids": [NEW]}),
        config(rootfs={"diff_ids": [OLD], "DIFF_IDS": [NEW]}),
        config(rootfs={"diff_ids": ["sha256:../../x"]}),
        config(rootfs={"diff_ids": [NEW] * 257}),
        config(padding="x" * 1_000_000),
    ],
    ids=range(12),
)
def test_an_invalid_config_is_refused(data):
    with pytest.raises(InvalidInput):
        parse_config(data)


@pytest.mark.parametrize(
    ("fields", "has_newer", "age_s", "expires", "is_pruned"),
    [
        ({}, False, 999 * DAY_S, False, False),
        ({}, True, 6 * DAY_S, False, False),
        ({}, True, 8 * DAY_S, True, True),
        ({"superseded": True}, True, 60, False, True),
        ({"superseded": True}, True, 3600, True, True),
        ({"built": True}, False, 60, False, False),
        ({"built": True}, False, 3600, True, True),
        ({"built": True}, True, 60, False, True),
    ],
)
def test_expiry(fields, has_newer, age_s, expires, is_pruned):
    image = PushedImage(name="app:1", pushed_at_ms=0, **fields)
    later = PushedImage(name="app:2" if has_newer else "other:1", pushed_at_ms=1)
    for pruning, expected in ((False, expires), (True, is_pruned)):
        found = expirable_images([image, later], int(age_s * 1000), 7 * DAY_S, pruning=pruning)
        assert found == ([image] if expected else [])


@pytest.mark.parametrize(
    ("holders", "needed", "removed"),
    [
        (["up"], [], ["a:1", "a:2"]),
        (["down", "up"], ["b:2"], ["a:1", "a:2"]),
        (["down"], [], ["a:1"]),
        ([], [], ["a:1"]),
        (["up"], ["docker.io/library/a:1"], ["a:2"]),
    ],
)
def test_an_old_tag_stays_if_it_is_needed_or_the_swarm_has_no_copy(holders, needed, removed):
    pushed = {f"a:{number}": f"content{number}" for number in range(1, 6)}
    nodes = [builders.node("up"), builders.node("down")]
    nodes[1].status.state = NODE_STATE_DOWN
    stored = [PushedImage(content_id="content2", node_ids=holders)]  # the first has expired
    assert removable_tags(pushed, stored, nodes, needed) == removed
