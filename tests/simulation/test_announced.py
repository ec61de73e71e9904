"""The limits of the guarantees are announced to those who meet them, and only to them."""

import pytest

from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, ENDPOINT_MODE_DNS, StackSpec
from swarmpy.pb.types_pb2 import (
    PROTOCOL_UDP,
    PUBLISH_MODE_HOST,
    RESTART_CONDITION_NONE,
    UPDATE_ORDER_START_FIRST,
)
from swarmpy.rpc import call_warnings
from tests.client.test_wait import simulated
from tests.simulation.test_verdicts import app, deploy, serving, shop

pytestmark = pytest.mark.slow


async def warnings_of(call):
    found = []
    with call_warnings.handled_by(found.append):
        await call
    return found


def web(version, case):
    spec = app(version, listens_after_s=20 if case == "slow" else 0)
    port = spec.endpoint.ports.add(target=80, published=8080)
    if case == "dnsrr":
        spec.endpoint.mode = ENDPOINT_MODE_DNS
        del spec.endpoint.ports[:]
    elif case == "host":
        port.mode = PUBLISH_MODE_HOST
    elif case == "port":
        port.target += version
    elif case == "slow":
        spec.endpoint.hold_s = 10
    elif case.startswith("udp"):
        port.protocol = PROTOCOL_UDP
    if case.endswith("start-first"):
        spec.update.order = UPDATE_ORDER_START_FIRST
    return spec


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("dnsrr", "remove endpoint_mode: dnsrr"),
        ("host", "host ports, UDP and SCTP are not held"),
        ("udp", "host ports, UDP and SCTP are not held"),
        ("port", "may still call port 81"),
        ("slow", "longer than requests are held"),
        ("udp start-first", ""),
        ("ordinary", ""),
    ],
)
@simulated
async def test_an_update_whose_traffic_is_not_held_is_announced(client, swarm, case, expected):
    assert await warnings_of(deploy(client, web(1, case))) == []
    assert await warnings_of(client.plan_stack(shop(web(1, case)))) == []
    for call in (client.plan_stack, client.deploy):
        found = await warnings_of(call(shop(web(2, case))))
        assert [expected in text for text in found] == ([True] if expected else [])


@simulated
async def test_a_task_that_nothing_depends_on_waits_for_the_port_of_its_predecessor(client, swarm):
    def stack(version):
        spec = app(version, ports=5432, listens_after_s=10)
        spec.task.networks.add(network="shop_default")
        return StackSpec(name="shop", services=[spec], networks=[{"name": "shop_default"}])

    await client.wait_done(await client.deploy(stack(1)))
    await swarm.run_for(20)
    await client.deploy(stack(2))
    await swarm.run_for(8)
    assert serving(swarm) == []
    await swarm.run_for(8)
    assert serving(swarm) == ["web:2"]


@simulated
async def test_a_cron_job_that_is_removed_at_once_is_announced(client, swarm):
    spec = shop(app(1), app(1, name="old"))
    job = spec.cron_jobs.add(name="shop_report", schedule="0 3 * * *")
    job.job.task.CopyFrom(app(1).task)
    job.job.task.restart.condition = RESTART_CONDITION_NONE
    job.job.replicated_job.completions = 1
    await client.wait_done(await client.deploy(spec))
    assert await warnings_of(client.plan_stack(shop(app(1)))) == []
    [text] = await warnings_of(client.plan_stack(shop(app(2))))
    assert text.startswith("shop_report will be removed at once, even if this deployment fails")


@pytest.mark.accepts("MigrationIncomplete")
@simulated
async def test_an_update_that_stops_a_migration_says_so(client, swarm):
    user, migration = app(1), app(1, name="migrate")
    migration.task.restart.condition = RESTART_CONDITION_NONE
    user.depends_on.add(service=migration.name, condition=DEPENDENCY_CONDITION_COMPLETED)
    await client.deploy(shop(user, migration))
    await swarm.run_for(5)
    migration.task.containers[0].image = "migrate:2"
    [text] = await warnings_of(client.update_service(migration.name, migration))
    assert "stops the migration shop_migrate" in text


@simulated
async def test_reattaching_a_volume_names_its_migrations(client, swarm):
    user, migration = app(1), app(1, name="migrate", exit_after_s=1)
    migration.task.restart.condition = RESTART_CONDITION_NONE
    migration.task.containers[0].mounts.add(source="shop_data", target="/data")
    user.depends_on.add(service=migration.name, condition=DEPENDENCY_CONDITION_COMPLETED)
    spec = shop(user, migration)
    spec.volumes.add(name="shop_data")
    await client.deploy(spec)
    await swarm.run_for(20)
    [node_id] = swarm.newest_view().volumes.resolve("shop_data").node_ids
    [text] = await warnings_of(client.reattach_volume("shop_data", node_id))
    assert "if the chosen copy is older than the migration shop_migrate" in text


@simulated
async def test_the_restart_of_a_database_is_a_verbose_note(client, swarm):
    await deploy(client, app(1), app(1, name="db", data=True))
    plan = await client.plan_stack(shop(app(2), app(2, name="db", data=True)))
    [note] = (one for one in plan.findings if one.code == "ConnectionsClosed")
    assert (note.objects, note.verbose) == (["shop_db"], True)
