"""Releases of an application that may migrate its database as it starts."""

import pytest

from swarmpy.core.update.migrations import accepts_connections
from tests.simulation.test_health import DATA, service, simulated

pytestmark = pytest.mark.slow

DB = service("db:1", **DATA)


def newest_task(scene):
    tasks = (task for task in scene.swarm.newest_view().tasks if task.service_name == "shop_web")
    return max(tasks, key=lambda task: task.sequence)


@simulated
async def test_a_new_image_may_migrate_a_database_in_a_volume_of_its_image(scene):
    db = service("db:1", {"volumes": "/var/lib/db"})
    await scene.deploy(db=db, web=service("app:1", {"ports": 8000}))
    assert not newest_task(scene).may_migrate
    await scene.deploy(db=db, web=service("app:2", {"ports": 8000}))
    assert newest_task(scene).may_migrate
    assert accepts_connections(newest_task(scene))

    await scene.deploy(db=db, web=service("app:2", {"ports": 8000, "listens_after_s": 30}))
    assert not newest_task(scene).may_migrate
    assert not accepts_connections(newest_task(scene)), "a healthy task does not await a guess"
    await scene.run_for(35)
    assert accepts_connections(newest_task(scene))
