"""A command warns if it leaves a volume with a standby on a manager that the quorum needs."""

import json

import pytest

from tests.gitops.team import simulated

pytestmark = pytest.mark.slow

WARNING = "its standby cannot take over from m1"


async def deploy(team, constraint):
    db = {"image": "db", "volumes": ["db:/data"]}
    db["deploy"] = {"placement": {"constraints": [constraint]}}
    volumes = {"db": {"x-swarmpy": {"standby": {"every": "10s"}}}}
    file = team.directory / "compose.yaml"
    file.write_text(json.dumps({"services": {"db": db}, "volumes": volumes}))
    return await warns(team, f"stack deploy -c {file} shop --accept LessProtection")


async def warns(team, command):
    lines = (await team.run(command)).splitlines()
    await team.sleep(20)
    return any(line.startswith("warning: volume shop_db") and WARNING in line for line in lines)


@simulated(workers=1)
async def test_a_move_to_the_only_manager_is_a_warning(team):
    assert not await deploy(team, "node.hostname == w1")
    assert await deploy(team, "node.hostname == m1")
    assert not await deploy(team, "node.hostname == w1")
    assert not await deploy(team, "node.platform.os == linux")
    for command in ("volume failover shop_db", "volume move shop_db m1"):
        assert await warns(team, command)
        assert not await warns(team, "volume failover shop_db")
    assert await warns(team, "node drain w1")


@simulated(managers=3)
async def test_a_demotion_that_leaves_two_managers_is_a_warning(team):
    assert not await deploy(team, "node.hostname == m1")
    await team.cluster.crash("m3")
    assert await warns(team, "node demote m3")
