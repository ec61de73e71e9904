"""A risk is refused during a rolling upgrade, whichever of the client and the leader is older."""

from contextlib import contextmanager

import pytest

from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = pytest.mark.timeout(300)

STACK = """
services:
  web:
    image: process
    entrypoint: [sleep, '900']
    x-swarmpy: {ingress: {host: shop.test, port: 80%s}}
x-swarmpy: {fail_on: [risk]}
"""
RESTRICTED, OPEN = STACK % ", allow: [10.0.0.0/8]", STACK % ""


@contextmanager
def last_release(swarm):
    current = dict(swarm.environment)
    swarm.environment = {**current, **environment_for(release_tree(LATEST))}
    yield
    swarm.environment = current


def deploy(swarm, text, *flags, code=0):
    words = ("stack", "deploy", "--detach", "-c", "-", *flags, "shop")
    return swarm.swarmpy(1, *words, stdin=text, code=code).stderr


def test_a_client_refuses_for_a_leader_of_the_last_release(swarm):
    with last_release(swarm):
        swarm.init(1)
        swarm.until_ready(1, managers=1, nodes=1)
    deploy(swarm, RESTRICTED)
    assert "--accept RouteExposed:shop_web" in deploy(swarm, OPEN, "--fail-on", "none", code=6)
    deploy(swarm, OPEN, "--accept", "RouteExposed:shop_web")
    deploy(swarm, RESTRICTED)
    entry = "accept: [{code: RouteExposed, object: web, lost: restriction}], fail_on"
    deploy(swarm, OPEN.replace("fail_on", entry))
    swarm.swarmpy(1, "service", "scale", "--detach", "shop_web=2")


def test_a_client_of_the_last_release_is_refused_and_told_how_to_go_on(swarm):
    swarm.init(1)
    swarm.until_ready(1, managers=1, nodes=1)
    deploy(swarm, RESTRICTED)
    swarm.swarmpy(1, "stack", "env", "set", "shop", "KEY=secret")
    with last_release(swarm):
        assert "has to be upgraded" in deploy(swarm, OPEN, "--fail-on", "none", code=6)
        deploy(swarm, OPEN, "--accept", "RouteExposed")
        emptied = swarm.swarmpy(1, "stack", "env", "set", "shop", "KEY=", code=6)
        assert "has to be upgraded" in emptied.stderr
