"""`required: false` and `restart: true` in `depends_on`, in a whole swarm."""

import pytest

from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS
from tests.simulation.test_ordered_updates import CRASHES, HEALTHY, shop, simulate

pytestmark = pytest.mark.slow


def restarting(db_version, **db_behaviour):
    """The proxy restarts with the web server, and that and the migration with the database."""
    stack = shop(1, db_version=db_version, **db_behaviour)
    stack.services[2].depends_on.add(service="shop_db", condition=HEALTHY)
    for service in stack.services:
        for dependency in service.depends_on:
            dependency.restart = True
    return stack


def test_dependents_restart_in_order_and_only_after_an_update():
    async def scenario(site):
        await site.deploy(restarting(1), 40)
        plan = await site.deploy(restarting(2), 0, dry_run=True)
        updated = {change.name for change in plan.changes if change.action == "updated"}
        assert updated == {"shop_db", "shop_web", "shop_proxy"}
        await site.deploy(restarting(2), 3)
        assert site.created(4) == ["db:2"]
        await site.swarm.run_for(40)
        await site.deploy(restarting(2))
        assert site.created(4) == ["db:2", "web:1", "proxy:1"]
        assert site.outcomes() == ["succeeded", "succeeded"]

    simulate(scenario)


def test_a_failed_update_and_its_correction_replace_no_dependent_before_the_dependency_works():
    async def scenario(site):
        await site.deploy(restarting(1), 90, reads_outcome=True)
        await site.deploy(restarting(2, **CRASHES), 90, reads_outcome=True)
        assert site.outcomes() == ["succeeded", "failed"]
        assert set(site.created(4)) <= {"db:1", "db:2"}
        await site.deploy(restarting(3), 60, reads_outcome=True)
        assert site.created()[-3:] == ["db:3", "web:1", "proxy:1"]

    simulate(scenario)


def test_an_optional_dependency_is_awaited_until_it_fails():
    async def scenario(site):
        stack = shop(1, exit_code=1)
        stack.services[2].depends_on[0].optional = True
        await site.deploy(stack, 8, reads_outcome=True)
        assert site.created() == ["db:1", "migrate:1"]
        await site.swarm.run_for(30)
        assert site.serving("web") + site.serving("proxy") == ["web:1", "proxy:1"]

    simulate(scenario)


def test_the_settings_that_release_0_5_did_not_store_replace_no_task():
    async def scenario(site):
        stack = shop(1)
        _, migrate, web, _ = stack.services
        web.task.container_restart = CONTAINER_RESTART_ALWAYS
        web.task.containers[0].name = "vpn"
        web.task.containers.add(name="app", image="app:1")
        await site.deploy(stack, 40)
        for dependency in (*migrate.depends_on, *web.depends_on):
            dependency.optional = dependency.restart = True
        web.container_dependencies.add(container="app", awaited="vpn", condition=HEALTHY)
        web.engine_names["app"] = "app"
        await site.deploy(stack)
        assert site.service("web").spec.container_dependencies
        assert site.created() == ["db:1", "migrate:1", "web:1", "proxy:1"]

    simulate(scenario)
