"""A watch of pods encodes only those that changed, with the same result as a new listing."""

from __future__ import annotations

import random

import pytest

from swarmpy.client.picture import Picture
from swarmpy.client.streams import Changes
from swarmpy.kubernetes.apiserver.reading import Listing, next_listing
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.pb.control_pb2 import RemovedRow
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)
from swarmpy.testing import builders

PODS = ResourcePath(find_kind("pods"))
SERVICES = [builders.service(name, builders.service_spec(name)) for name in ("web", "db")]


def random_change(rng: random.Random, index: int) -> Changes:
    service, node = rng.choice(SERVICES), Node(id=f"n{rng.randrange(2)}")
    node.status.state = rng.choice([NODE_STATE_READY, NODE_STATE_DOWN])
    state = rng.choice([TASK_STATE_STARTING, TASK_STATE_RUNNING, TASK_STATE_FAILED])
    task = builders.task(f"{service.id}{rng.randrange(4)}", of=service, on=node.id, state=state)
    table, row = rng.choice([("services", service), ("nodes", node), *[("tasks", task)] * 3])
    if rng.random() < 0.25:
        return Changes(index, False, (), (RemovedRow(table=table, id=row.id),))
    return Changes(index, False, (row,), ())


@pytest.mark.parametrize("seed", range(5))
def test_an_updated_listing_equals_a_new_one(seed: int) -> None:
    rng, picture, listing, largest = random.Random(seed), Picture(), Listing(0, {}), 0
    for index in range(1, 80):
        listing = next_listing(listing, picture, random_change(rng, index), PODS)
        assert listing == Listing.of(picture, PODS)
        largest = max(largest, len(listing.by_uid))
    assert largest > 1


def test_a_task_change_leaves_the_other_pods_as_they_are() -> None:
    tasks = [builders.task(f"t{n}", of=SERVICES[0], on="n0") for n in range(2)]
    picture = Picture()
    first = next_listing(Listing(0, {}), picture, Changes(1, True, (*SERVICES, *tasks), ()), PODS)
    running = builders.task("t0", of=SERVICES[0], on="n0", state=TASK_STATE_RUNNING)
    second = next_listing(first, picture, Changes(2, False, (running,), ()), PODS)
    assert second.by_uid["t0"]["status"]["phase"] == "Running"
    assert second.by_uid["t1"] is first.by_uid["t1"]
