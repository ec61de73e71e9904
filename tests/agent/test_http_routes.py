"""What a node's ingress router is told while routes and tasks come and go."""

from __future__ import annotations

from functools import partial

from swarmpy.core.container.step import DRAIN_MAX_S
from swarmpy.pb.dispatcher_pb2 import IngressQuestion, ManagerMessage
from swarmpy.pb.http_pb2 import HttpMatch
from tests.agent.bed import Bed, on_one_machine
from tests.core.routes.test_http_table import route, to, told

SHOP = route("shop", HttpMatch(hosts=["shop.example"]), backends=[to("web")])


async def with_a_route(bed: Bed) -> None:
    await bed.start_manager()
    bed.start_agent()
    bed.manager.assign(SHOP, told("web", "t1", "t2"))
    await bed.until(lambda: bed.ingress.running and bed.ingress.tables)


@on_one_machine
async def test_a_router_runs_while_there_are_routes(bed: Bed) -> None:
    await with_a_route(bed)
    assert bed.manager.hellos[0].description.has_ingress
    assert {bed.ingress.answer("shop.example") for _ in range(4)} == {(200, "t1"), (200, "t2")}
    bed.manager.take_away("routes", "shop")
    await bed.until(lambda: not bed.ingress.running)
    bed.manager.assign(SHOP)
    await bed.until(lambda: bed.ingress.running)


@on_one_machine
async def test_a_task_that_leaves_gets_no_more_requests(bed: Bed) -> None:
    await with_a_route(bed)
    bed.manager.assign(told("web", "t1"))
    await bed.until(lambda: len(bed.ingress.tables) > 1)
    assert {bed.ingress.answer("shop.example") for _ in range(4)} == {(200, "t1")}
    assert [table.version for table in bed.ingress.tables] == [1, 2]


@on_one_machine
async def test_managers_hear_when_everything_here_follows_new_routes(bed: Bed) -> None:
    await with_a_route(bed)
    bed.ingress.may_follow.clear()
    bed.manager.assign(told("web", "t1"), routes_index=7)
    await bed.clock.sleep(60)
    assert bed.manager.routes_indexes == []
    bed.ingress.may_follow.set()
    await bed.until(lambda: bed.manager.routes_indexes == [7])
    assert {bed.ingress.answer("shop.example") for _ in range(4)} == {(200, "t1")}


@on_one_machine
async def test_routes_follow_once_tasks_that_left_have_answered_who_asked_before(bed: Bed) -> None:
    await with_a_route(bed)
    for index, has_answered in enumerate(
        [bed.data_plane.has_answered, bed.ingress.has_answered], start=7
    ):
        has_answered.clear()
        bed.manager.assign(told("web", f"t{index}"), routes_index=index)
        await bed.clock.sleep(DRAIN_MAX_S / 2)
        assert bed.manager.routes_indexes[-1:] != [index]
        has_answered.set()
        await bed.until(partial(bed.manager.routes_indexes.__contains__, index))


@on_one_machine
async def test_an_answer_that_never_comes_is_not_awaited_for_ever(bed: Bed) -> None:
    await with_a_route(bed)
    bed.data_plane.has_answered.clear()
    bed.manager.assign(told("web", "t1"), routes_index=7)
    await bed.clock.sleep(DRAIN_MAX_S + 1)
    assert bed.manager.routes_indexes == [7]


@on_one_machine
async def test_routes_stay_while_no_manager_answers(bed: Bed) -> None:
    await with_a_route(bed)
    await bed.stop_manager()
    await bed.clock.sleep(60)
    assert bed.ingress.answer("shop.example")[0] == 200


@on_one_machine
async def test_a_port_that_somebody_else_has_is_told_and_tried_again(bed: Bed) -> None:
    bed.ingress.closed["0.0.0.0:80"] = "address already in use"
    await with_a_route(bed)
    await bed.until(lambda: [80] in bed.manager.closed_ports)
    bed.ingress.closed.clear()
    await bed.until(lambda: bed.manager.closed_ports[-1] == [])


@on_one_machine
async def test_a_manager_may_ask_how_the_router_does(bed: Bed) -> None:
    await with_a_route(bed)
    bed.ingress.answer("shop.example")
    bed.manager.say(ManagerMessage(ingress=IngressQuestion(id="q")))
    await bed.until(lambda: bed.manager.ingress)
    (answer,) = bed.manager.ingress
    assert (answer.question_id, answer.report.routes[0].route_id) == ("q", "shop")
