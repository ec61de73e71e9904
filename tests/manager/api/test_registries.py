"""Registry credentials are stored and sent to the nodes that need them, but never returned."""

import asyncio
from dataclasses import replace

import pytest

from swarmpy.errors import InvalidInput, NotFound, Unavailable
from swarmpy.manager.api.registries import Registries
from swarmpy.manager.api.watch import Watch
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.assignments import assignments_for
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.pb.control_pb2 import (
    ListRegistriesRequest,
    LoginRegistryRequest,
    LogoutRegistryRequest,
    WatchRequest,
)
from swarmpy.pb.objects_pb2 import RegistryCredential, Service
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING, TaskState
from swarmpy.rpc import call_warnings
from tests.manager.one_manager import Sent, leader_context, put
from tests.manager.stopped_clock import settle
from tests.support import builders

CANARY = b"canary-4711"


async def login(ctx: ManagerContext, registry: str, password: bytes = CANARY) -> RegistryCredential:
    request = LoginRegistryRequest(registry=registry, username="me", password=password)
    return await Registries(ctx).login_registry(request)


async def test_no_response_contains_a_password() -> None:
    ctx = await leader_context()
    sent = Sent()
    watching = asyncio.create_task(Watch(ctx).watch(WatchRequest(), sent))
    credential = await login(ctx, "r.example")
    listed = await Registries(ctx).list_registries(ListRegistriesRequest())
    await settle()
    watching.cancel()
    assert [row.username for row in listed.registries] == ["me"]
    assert all(
        CANARY not in response.SerializeToString()
        for response in (credential, listed, *sent.messages)
    )
    with pytest.raises(InvalidInput):
        await Watch(ctx).watch(WatchRequest(tables=["registry_credentials"]), Sent())


async def test_a_second_login_replaces_the_first() -> None:
    ctx = await leader_context()
    await login(ctx, "https://r.example/")
    await login(ctx, "r.example", b"other")
    (row,) = ctx.store.view.registry_credentials
    assert (row.registry, row.password) == ("r.example", b"other")


async def test_logout_deletes_the_credential() -> None:
    ctx = await leader_context()
    await login(ctx, "r.example")
    await Registries(ctx).logout_registry(LogoutRegistryRequest(registry="r.example"))
    with pytest.raises(NotFound, match="no registry is named"):
        await Registries(ctx).logout_registry(LogoutRegistryRequest(registry="r.example"))


@pytest.mark.parametrize(
    ("image", "state", "is_given"),
    [
        ("r.example/app:1", TASK_STATE_RUNNING, True),
        ("r.example:5000/app:1", TASK_STATE_RUNNING, False),
        ("app:1", TASK_STATE_RUNNING, False),
        ("r.example/app:1", TASK_STATE_FAILED, False),
    ],
    ids=["same registry", "another port", "another registry", "finished task"],
)
async def test_only_nodes_that_pull_from_a_registry_receive_its_password(
    image: str, state: TaskState.ValueType, is_given: bool
) -> None:
    ctx = await leader_context()
    credential = await login(ctx, "r.example")
    task = builders.task("t1", on="w1")
    task.status.state = state
    task.spec.containers[0].image = image
    await put(ctx.store, tasks=[task])
    view = ctx.store.view
    assert (
        ("registry_credentials", credential.id) in assignments_for("w1", view, Balancers())
    ) is is_given
    assert ("registry_credentials", credential.id) not in assignments_for("w2", view, Balancers())


class FakeVerifier:
    async def verify_login(self, credential):
        if credential.registry == "down.example":
            raise Unavailable("connection refused")
        if credential.password != CANARY:
            raise InvalidInput("refused")


async def test_a_refused_login_changes_nothing_and_an_unverified_one_warns() -> None:
    ctx, warnings = replace(await leader_context(), images=FakeVerifier()), []
    with call_warnings.handled_by(warnings.append):
        await login(ctx, "r.example")
        with pytest.raises(InvalidInput, match="refused"):
            await login(ctx, "r.example", b"wrong")
        await login(ctx, "down.example", b"any")
        await Registries(ctx).login_registry(
            LoginRegistryRequest(
                registry="s.example", username="me", password=b"x", skip_verify=True
            )
        )
    stored = {row.registry: row.password for row in ctx.store.view.registry_credentials}
    assert stored == {"r.example": CANARY, "down.example": b"any", "s.example": b"x"}
    assert warnings == ["the login for down.example was not verified: connection refused"]


@pytest.mark.parametrize(
    ("projects", "username", "password", "named"),
    [
        (["red"], "blue", b"other", "red_web"),
        (["red", "blue"], "me", b"other", "blue_web, red_web"),
        (["red"], "me", b"renewed", "red_web"),
        (["red", "blue"], "me", CANARY, ""),
        ([], "blue", b"other", ""),
    ],
)
async def test_replacing_a_login_names_the_services_that_use_it(
    projects: list[str], username: str, password: bytes, named: str
) -> None:
    ctx, warnings = await leader_context(), list[str]()
    await login(ctx, "r.example")
    images = {f"{one}_web": f"r.example/{one}/app:1" for one in projects} | {"db": "postgres"}
    async with ctx.store.update() as tx:
        for name, image in images.items():
            spec = builders.service_spec(name, task=builders.task_spec(image))
            tx.services.create(Service(id=name, spec=spec))
    request = LoginRegistryRequest(
        registry="r.example", username=username, password=password, skip_verify=True
    )
    with call_warnings.handled_by(warnings.append):
        await Registries(ctx).login_registry(request)
    assert [text.partition("images of ")[2] for text in warnings] == ([named] if named else [])
