"""`x-swarmpy.container_names` has no effect under pod security, however old the service is."""

import pytest

from swarmpy.manager.dispatcher.assignments import _as_assigned
from tests.gitops.team import simulated
from tests.gitops.test_settings import file

pytestmark = pytest.mark.slow

PLAIN = "services: {web: {image: web}}"
NAMED = "services: {web: {image: web, container_name: db}}\nx-swarmpy: {container_names: true}"


async def deploy(team, text, user=""):
    await team.run(f"stack deploy -c {file(team, text, 'compose.yaml')} shop", user=user)


def names(team):
    [task] = team.tasks()
    return task.id, dict(_as_assigned(task, team.view).engine_names)


@simulated()
async def test_a_new_level_takes_the_name_away(team):
    await deploy(team, NAMED)
    task_id, given = names(team)
    assert given == {"web": "db"}
    await team.invite("bob")
    assert names(team) == (task_id, {})


@simulated()
async def test_a_member_names_no_container_under_the_default_level(team):
    await deploy(team, PLAIN)
    task_id, _ = names(team)
    await team.run("cluster update --default-pod-security baseline")
    await team.invite("bob")
    await deploy(team, NAMED, "bob")
    assert names(team) == (task_id, {})
