"""Of two stacks with a route for the same requests, the first keeps them, whatever is deployed."""

import json

import pytest

from swarmpy.core.routes.matcher import ranked_routes
from tests.gitops.team import simulated

pytestmark = pytest.mark.slow

HOST, OTHER = "web.example", "other.example"


async def deploy(team, stack, *urls, service="web", image="web", user=""):
    parts = (url.partition("/") for url in urls)
    routes = [{"host": host, "path": slash + path, "port": 80} for host, slash, path in parts]
    file = team.directory / "compose.yaml"
    services = {service: {"image": image, "x-swarmpy": {"ingress": routes}}}
    file.write_text(json.dumps({"services": services}))
    output = await team.run(f"stack deploy --detach -c {file} {stack}", user=user)
    await team.sleep(20)
    return output


def precedence(team):
    """Return the stacks that have a route for the root of HOST. The first gets the requests."""
    return [
        team.view.stacks.get(route.stack_id).name
        for route, matches in ranked_routes(team.view.routes)
        if any(HOST in one.hosts and one.path in {"", "/"} for one in matches)
    ]


@simulated()
async def test_renamed_reordered_and_retiring_routes_keep_their_precedence(team):
    await deploy(team, "shop", HOST)
    await deploy(team, "blog", HOST)
    await deploy(team, "shop", HOST, service="app", image="crash")
    assert precedence(team) == ["shop", "blog"]
    await team.run("stack rollback shop")
    assert precedence(team) == ["shop", "blog"]
    for urls, image in (([OTHER], "crash"), ([OTHER, HOST], "web"), ([HOST, OTHER], "web")):
        await deploy(team, "shop", *urls, image=image)
        assert precedence(team) == ["shop", "blog"]


@simulated()
async def test_an_old_route_that_gets_a_host_or_path_does_not_take_it_over(team):
    await deploy(team, "blog", OTHER)
    await deploy(team, "wiki", f"{HOST}/wiki")
    await deploy(team, "shop", HOST)
    await deploy(team, "blog", HOST)
    await deploy(team, "wiki", HOST)
    assert precedence(team) == ["shop", "blog", "wiki"]


@simulated()
async def test_a_namespace_still_owns_its_host_after_a_rename(team):
    await deploy(team, "shop", HOST)
    await deploy(team, "blog", f"{HOST}/blog")
    await team.invite("alice")
    await deploy(team, "shop", f"{HOST}/app", service="app", user="alice")
    await deploy(team, "shop", HOST, service="site", user="alice")
    assert precedence(team) == ["shop"]


@simulated()
async def test_another_spelling_of_the_path_takes_no_requests_and_is_reported(team):
    await deploy(team, "shop", HOST)
    assert f"gets no requests for {HOST}/ " in await deploy(team, "blog", f"{HOST}/")
    assert precedence(team) == ["shop", "blog"]
    [problem] = await team.problems()
    assert (problem["reason"], problem["name"][:4]) == ("RouteProblem", "blog")
    output = await deploy(team, "shop", f"{HOST}/", service="app")
    assert f"this stack gets the requests for {HOST}" in output
    assert "rollback" not in output


@simulated()
async def test_a_rollback_says_that_another_stack_keeps_a_dropped_host(team):
    await deploy(team, "shop", f"{HOST}/")
    await deploy(team, "blog", HOST)
    assert "a rollback does not get these requests back" in await deploy(team, "shop", OTHER)
    output = await team.run("stack rollback shop")
    assert f"stack blog also serves {HOST}; this stack gets no requests for {HOST}" in output
    assert precedence(team) == ["blog", "shop"]
