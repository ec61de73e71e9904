"""Commands that deploy still work against a manager that cannot look up tags."""

import grpc
import pytest


async def unimplemented(_handler, _request, context):
    await context.abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")


@pytest.mark.parametrize(("mode", "warns"), [("always", True), ("changed", True), ("never", False)])
def test_a_deployment_warns_and_continues(run, swarm, endpoint, mode, warns):
    endpoint.wrappers["ResolveImages"] = unimplemented
    args = ("stack", "deploy", "-d", "-c", "-", "shop", "--resolve-image", mode)
    done = run(*args, stdin="services: {web: {image: 'web:2'}}")
    assert done.exit_code == 0, done.output
    assert ("older version" in done.output) is warns
    assert swarm.only("services").spec.name == "shop_web"
