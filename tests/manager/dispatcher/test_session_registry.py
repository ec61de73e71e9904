"""A commit wakes only the sessions that it can affect."""

from collections.abc import Iterable
from typing import Any

import pytest

from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, TASK_STATE_RUNNING, FileReference
from tests.manager.one_manager import leader_context, put, worker
from tests.support import builders


def config(number: int, name: str = "conf") -> Config:
    return Config(id=f"{name}{number}", number=number, spec=ConfigSpec(name=f"{name}.{number}"))


async def context_with_two_nodes() -> ManagerContext:
    """Return a context with nodes w1 and w2. The task on w1 has a live reference to `conf`."""
    ctx = await leader_context()
    live = FileReference(name="conf", target="/etc/conf/it", on_change=FILE_CHANGE_LIVE)
    spec = builders.service_spec("web")
    spec.task.containers[0].configs.append(live)
    service = builders.service("s1", spec)
    task = builders.task("t1", of=service, on="w1", state=TASK_STATE_RUNNING)
    await put(ctx.store, nodes=[builders.node("w1"), builders.node("w2")], services=[service])
    await put(ctx.store, tasks=[task])
    return ctx


async def woken_by(ctx: ManagerContext, **rows: Iterable[Any]) -> int:
    """Return how many of two up-to-date sessions are woken by storing these objects."""
    sessions = SessionRegistry(ctx)
    with sessions.opened(worker("w1")) as first, sessions.opened(worker("w2")) as other:
        for session in (first, other):
            list(session.pending_messages(ctx.store.view, sessions.balancers, ctx.api_addresses))
        with ctx.store.watching(tuple(rows)) as watch:
            watch.take()
            await put(ctx.store, **rows)
            return sessions.notify(watch.take())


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
    ctx = await context_with_two_nodes()
    await put(ctx.store, configs=existing)
    assert await woken_by(ctx, configs=[new]) == woken


async def test_a_new_secret_wakes_every_session_because_it_may_hold_a_certificate() -> None:
    ctx = await context_with_two_nodes()
    secret = Secret(id="tls1", number=1, spec=SecretSpec(name="tls.1"))
    assert await woken_by(ctx, secrets=[secret]) == 2
