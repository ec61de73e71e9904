"""Commands that deploy still work against a manager that cannot look up tags."""

from __future__ import annotations

import grpc
import pytest

from tests.client.fake_control import FakeControl


class OlderControl(FakeControl):
    async def ResolveImages(self, request, context):  # noqa: N802
        await context.abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")


@pytest.fixture
def control():
    return OlderControl()


@pytest.mark.parametrize(("mode", "warns"), [("always", True), ("changed", True), ("never", False)])
def test_a_deployment_warns_and_continues(run, control, mode, warns):
    args = ("stack", "deploy", "-d", "-c", "-", "shop", "--resolve-image", mode)
    done = run(*args, stdin="services: {web: {image: 'web:2'}}")
    assert done.exit_code == 0, done.output
    assert ("older version" in done.output) is warns
    assert "DeployStack" in control.calls
