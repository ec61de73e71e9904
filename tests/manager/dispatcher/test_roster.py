"""A commit wakes only the sessions that it can affect."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, TASK_STATE_RUNNING, FileReference
from swarmpy.testing import builders
from tests.manager.one_manager import leading_seat, put, worker


def config(number: int, name: str = "conf") -> Config:
    return Config(id=f"{name}{number}", number=number, spec=ConfigSpec(name=f"{name}.{number}"))


async def seat_of_two() -> Seat:
    """Return a context with nodes w1 and w2. The task on w1 has a live reference to `conf`."""
    seat = await leading_seat()
    live = FileReference(name="conf", target="/etc/conf/it", on_change=FILE_CHANGE_LIVE)
    spec = builders.service_spec("web")
    spec.task.containers[0].configs.append(live)
    service = builders.service("s1", spec)
    task = builders.task("t1", of=service, on="w1", state=TASK_STATE_RUNNING)
    await put(seat.store, nodes=[builders.node("w1"), builders.node("w2")], services=[service])
    await put(seat.store, tasks=[task])
    return seat


async def woken_by(seat: Seat, **rows: Iterable[Any]) -> int:
    """Return how many of two up-to-date sessions are woken by storing these objects."""
    roster = Roster(seat)
    with roster.opened(worker("w1")) as one, roster.opened(worker("w2")) as other:
        for session in (one, other):
            list(session.due(seat.store.view, roster.balancers, seat.api_addresses))
        with seat.store.watching(tuple(rows)) as watch:
            watch.take()
            await put(seat.store, **rows)
            return roster.follow(watch.take())


@pytest.mark.parametrize(
    ("existing", "new", "woken"),
    [
        pytest.param([config(1)], config(1, "other"), 0, id="unreferenced"),
        pytest.param([config(1)], config(2), 1, id="new version of a live config"),
        pytest.param([], config(1), 2, id="first version of a referenced config"),
    ],
)
async def test_a_new_config_wakes_only_nodes_that_may_need_it(
    existing: list[Config], new: Config, woken: int
) -> None:
    seat = await seat_of_two()
    await put(seat.store, configs=existing)
    assert await woken_by(seat, configs=[new]) == woken


async def test_a_new_secret_wakes_every_session_because_it_may_hold_a_certificate() -> None:
    seat = await seat_of_two()
    secret = Secret(id="tls1", number=1, spec=SecretSpec(name="tls.1"))
    assert await woken_by(seat, secrets=[secret]) == 2
