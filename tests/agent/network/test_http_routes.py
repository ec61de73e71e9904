"""The ingress table follows changes to routes and tasks."""

from swarmpy.pb.dispatcher_pb2 import Frontend, IngressQuestion, ManagerMessage, ServiceEndpoints
from swarmpy.pb.http_pb2 import HttpMatch
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PortConfig
from tests.agent.harness import AgentHarness, agent_test, task
from tests.core.routes.test_http_table import route, service_endpoints, to

SHOP = route("shop", HttpMatch(hosts=["shop.example"]), backends=[to("web")])


async def with_a_route(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    harness.manager.assign(SHOP, service_endpoints("web", "t1", "t2"))
    await harness.until(lambda: harness.ingress.running and harness.ingress.tables)


@agent_test
async def test_a_router_runs_while_there_are_routes(harness: AgentHarness) -> None:
    await with_a_route(harness)
    assert harness.manager.hellos[0].description.has_ingress
    assert {harness.ingress.answer("shop.example") for _ in range(4)} == {(200, "t1"), (200, "t2")}
    harness.manager.unassign("routes", "shop")
    await harness.until(lambda: not harness.ingress.running)
    harness.manager.assign(SHOP)
    await harness.until(lambda: harness.ingress.running)


@agent_test
async def test_a_task_that_leaves_gets_no_more_requests(harness: AgentHarness) -> None:
    await with_a_route(harness)
    harness.manager.assign(service_endpoints("web", "t1"))
    await harness.until(lambda: len(harness.ingress.tables) > 1)
    assert {harness.ingress.answer("shop.example") for _ in range(4)} == {(200, "t1")}
    assert [table.version for table in harness.ingress.tables] == [1, 2]


@agent_test
async def test_the_routes_index_is_reported_once_the_router_uses_it(harness: AgentHarness) -> None:
    await with_a_route(harness)
    harness.ingress.may_follow.clear()
    harness.manager.assign(service_endpoints("web", "t1"), routes_index=7)
    await harness.clock.sleep(60)
    assert harness.manager.routes_indexes == []
    harness.ingress.may_follow.set()
    await harness.until(lambda: harness.manager.routes_indexes == [7])
    assert {harness.ingress.answer("shop.example") for _ in range(4)} == {(200, "t1")}


@agent_test
async def test_requests_in_flight_are_reported_with_the_index_and_when_they_end(
    harness: AgentHarness,
) -> None:
    await with_a_route(harness)
    harness.ingress.has_answered.clear()
    harness.manager.assign(service_endpoints("web", "t1"), routes_index=7)
    await harness.clock.sleep(60)
    assert (harness.manager.routes_indexes, harness.manager.draining) == ([7], ["t2"])
    harness.ingress.has_answered.set()
    await harness.clock.sleep(1)
    assert (harness.manager.routes_indexes, harness.manager.draining) == ([7, 7], [])


@agent_test
async def test_a_hold_ends_after_its_time_even_without_managers(harness: AgentHarness) -> None:
    def is_held() -> bool:
        return all(pool.hold for pool in harness.ingress.tables[-1].pools.values())

    await with_a_route(harness)
    replacing = service_endpoints("web")
    replacing.hold_s = 40
    harness.manager.assign(replacing)
    await harness.until(is_held)
    await harness.stop_manager()
    await harness.clock.sleep(39)
    assert is_held()
    await harness.clock.sleep(2)
    assert not is_held()


@agent_test
async def test_routes_stay_without_managers(harness: AgentHarness) -> None:
    await with_a_route(harness)
    await harness.stop_manager()
    await harness.clock.sleep(60)
    assert harness.ingress.answer("shop.example")[0] == 200


@agent_test
async def test_a_port_in_use_is_reported_and_retried(harness: AgentHarness) -> None:
    harness.ingress.closed["0.0.0.0:80"] = "address already in use"
    await with_a_route(harness)
    await harness.until(lambda: [80] in harness.manager.closed_ports)
    harness.ingress.closed.clear()
    await harness.until(lambda: harness.manager.closed_ports[-1] == [])


@agent_test
async def test_the_ingress_report_is_sent_on_request(harness: AgentHarness) -> None:
    await with_a_route(harness)
    harness.ingress.answer("shop.example")
    harness.manager.send(ManagerMessage(ingress=IngressQuestion(id="q")))
    await harness.until(lambda: harness.manager.ingress)
    (answer,) = harness.manager.ingress
    assert (answer.question_id, answer.report.routes[0].route_id) == ("q", "shop")


@agent_test
async def test_the_router_leaves_its_ports_to_services_that_publish_them(
    harness: AgentHarness,
) -> None:
    await with_a_route(harness)
    assert harness.manager.hellos[0].description.ingress_ports == [80, 443]
    mesh = ServiceEndpoints(id="proxy", frontends=[Frontend(port=PortConfig(published=80))])
    harness.manager.assign(mesh)
    await harness.until(lambda: harness.ingress.running and harness.ingress.excluded == {80})
    on_host = task("proxy")
    on_host.ports.add(target=443, published=443, mode=PUBLISH_MODE_HOST)
    harness.manager.assign(on_host)
    await harness.until(lambda: not harness.ingress.running)
    harness.manager.unassign("tasks", "proxy")
    harness.manager.unassign("service_endpoints", "proxy")
    await harness.until(lambda: harness.ingress.running and not harness.ingress.excluded)
    await harness.until(lambda: harness.ingress.answer("shop.example")[0] == 200)


@agent_test
async def test_the_router_knows_whether_the_node_has_a_leader(harness: AgentHarness) -> None:
    await with_a_route(harness)
    assert not harness.ingress.tables[-1].settings.has_no_leader
    await harness.stop_manager()
    await harness.until(lambda: harness.ingress.tables[-1].settings.has_no_leader)
    await harness.start_manager()
    await harness.until(lambda: not harness.ingress.tables[-1].settings.has_no_leader)
