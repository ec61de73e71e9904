"""A public route that 0.7 made of a private Traefik router is reported, and closed by consent."""

import pytest

from swarmpy.errors import StateConflict
from swarmpy.manifest.load import load_stack_text
from tests.manager.tenants import tenants

FILE = """
services:
  admin:
    image: hello
    labels:
      traefik.http.routers.admin.rule: Host(`office.test`)
      traefik.http.routers.admin.entrypoints: internal
"""
PUBLIC = "x-swarmpy: {entry_points: {internal: http}}"


def spec_of(text):
    return load_stack_text(text, name="s", deployed={}).spec


async def test_the_route_serves_until_a_deployment_accepts_its_removal():
    async with tenants() as swarm:

        def is_served():
            return any(one.spec.backends for one in swarm.store.view.routes.by("name", "s_admin"))

        async def is_reported():
            return "may be private" in str((await swarm.admin.health()).problems)

        earlier = spec_of(FILE + PUBLIC)
        earlier.ClearField("entry_points")
        await swarm.admin.deploy(earlier)
        await swarm.admin.scale("s_admin", 2)
        assert (is_served(), await is_reported()) == (True, True)
        with pytest.raises(StateConflict, match="RouteClosed"):
            await swarm.admin.deploy(spec_of(FILE))
        await swarm.admin.deploy(spec_of(FILE + PUBLIC))
        assert (is_served(), await is_reported()) == (True, False)
        await swarm.admin.deploy(earlier)
        await swarm.admin.deploy(spec_of(FILE), accept=["ServiceRemoved"])
        assert not await is_reported()
