"""A short loss of a node starts no second scheduler, and its replicas return afterwards."""

import contextlib
import tempfile
from pathlib import Path

import pytest
import yaml

from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE
from tests.simulation.test_machine_reboot import simulated

pytestmark = pytest.mark.slow

ON_WORKERS = {"placement": {"constraints": ["node.role == worker"]}}
SCHEDULER = {
    "image": "app",
    "restart": "always",
    "labels": {"fake.stop_s": "5"},
    "deploy": ON_WORKERS,
}
REPORT = {
    "image": "app",
    "labels": {"fake.exit_after_s": "40"},
    "deploy": ON_WORKERS,
    "x-cron": {"schedule": "@every 10s", "concurrency": "forbid"},
}
WEB = {
    "image": "app",
    "restart": "always",
    "labels": {"fake.listens_after_s": "3"},
    "ports": ["8080:80"],
    "deploy": {"replicas": 3},
}


async def deploy(site, **services):
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "compose.yaml")
        path.write_text(yaml.safe_dump({"services": services}))
        spec = load_stack([path], name="s", environment={}).spec
    await site.call("DeployStack", api.DeployStackRequest(spec=spec))
    await site.swarm.run_for(15)


def containers(site, name="app"):
    """Return task id -> node of what really runs, including the runs of a cron job."""
    return {
        task_id: node
        for node, host in site.swarm.hosts.items()
        for task_id in host.running()
        if host.runtime.container(task_id).task.service_name.startswith(f"s_{name}")
    }


async def counts_during(site, seconds, count=containers):
    counts = set()
    for _ in range(seconds):
        await site.swarm.run_for(1)
        counts.add(len(count(site)))
    return counts


@contextlib.contextmanager
def cut_off(site, node):
    for other in site.swarm.hosts.keys() - {node}:
        site.swarm.partition(node, other)
    yield
    site.swarm.heal()


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("services", "instances"),
    [
        ({"app": SCHEDULER}, 1),
        ({"app": SCHEDULER | {"ports": ["8080:80"]}}, 2),
        ({"app": SCHEDULER | {"x-swarmpy": {"ingress": "app.example"}}}, 2),
        ({"app": SCHEDULER | {"labels": {"fake.ports": "6379"}}}, 2),
        ({"app": SCHEDULER, "web": WEB | {"depends_on": ["app"]}}, 2),
        ({"app": SCHEDULER | {"x-swarmpy": {"wait_for_node": "0s"}}}, 2),
        ({"app": SCHEDULER | {"ports": ["8080:80"], "x-swarmpy": {"wait_for_node": "1m"}}}, 1),
        ({"app": REPORT}, 1),
        ({"app": REPORT | {"x-swarmpy": {"job": {"active_deadline": "25s"}}}}, 1),
        ({"app": REPORT | {"x-swarmpy": {"wait_for_node": "0s"}}}, 2),
    ],
)
def test_the_number_of_instances_in_a_cut_of_30_s(services, instances):
    @simulated()
    async def scenario(site):
        await deploy(site, **services)
        [node] = containers(site).values()
        with cut_off(site, node):
            assert max(await counts_during(site, 30)) == instances
        await site.swarm.run_for(25)
        assert max(await counts_during(site, 3)) == 1

    scenario()


@pytest.mark.long
@simulated(managers=3)
async def test_a_scheduler_is_replaced_after_a_minute_even_if_the_leader_changes(site):
    await deploy(site, app=SCHEDULER)
    [node] = containers(site).values()
    await site.swarm.crash(node)
    await site.swarm.run_for(20)
    assert "wait_for_node" in await site.cli("why s_app")
    await site.swarm.crash(site.swarm.leader().name)
    assert await counts_during(site, 40) == {0}
    await site.swarm.until(lambda: containers(site), 10, "it is replaced")


@pytest.mark.long
@pytest.mark.parametrize("command", ["node drain", "node rm --force"])
def test_an_operator_can_end_the_wait(command):
    @simulated()
    async def scenario(site):
        await deploy(site, app=SCHEDULER)
        [node] = containers(site).values()
        await site.swarm.crash(node)
        await site.swarm.run_for(10)
        await site.cli(f"{command} {node}")
        await site.swarm.until(lambda: containers(site), 3, "it is replaced")

    scenario()


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("command", "order"),
    [
        ("machine reboot", "stop-first"),
        ("machine reboot", "start-first"),
        ("node drain --wait", "stop-first"),
    ],
)
def test_a_scheduler_stops_before_it_starts_elsewhere(command, order):
    @simulated()
    async def scenario(site):
        settings = ON_WORKERS | {"update_config": {"order": order}}
        await deploy(site, app=SCHEDULER | {"deploy": settings})
        [node] = containers(site).values()
        counts = []
        await site.cli(
            f"{command} {node}", each_second=lambda: counts.append(len(containers(site)))
        )
        await site.swarm.run_for(2)
        assert max(counts) == 1
        assert counts.count(0) <= 1
        assert site.nodes("app") == list({"w1", "w2"} - {node})

    scenario()


async def gather_on_the_manager(site):
    await deploy(site, app=WEB)
    with cut_off(site, "w1"):
        await site.swarm.run_for(9)
    await site.swarm.run_for(20)
    assert site.nodes("app") == ["m1"] * 3


def serving(site):
    return site.nodes("app")


def is_decided(site):
    return not any(x.displaced_from_node_id for x in site.view.tasks if x.id in containers(site))


@pytest.mark.long
@simulated(workers=1)
async def test_replicas_spread_again_once_the_node_has_been_up_for_five_minutes(site):
    await gather_on_the_manager(site)
    await site.swarm.run_for(100)
    with cut_off(site, "w1"):
        await site.swarm.run_for(9)
    before = containers(site)
    await site.swarm.run_for(290)
    assert containers(site) == before
    assert min(await counts_during(site, 60, serving)) == 3
    assert site.nodes("app") == ["m1", "m1", "w1"]
    assert len(before.keys() & containers(site).keys()) == 2
    assert is_decided(site)


@pytest.mark.long
@simulated(workers=1)
async def test_a_release_and_a_crash_during_the_outage_do_not_prevent_that(site):
    await deploy(site, app=WEB)
    with cut_off(site, "w1"):
        await site.swarm.run_for(15)
        await deploy(site, app=WEB | {"image": "app:2"})
        await site.swarm.run_for(400)
        for task_id, node in containers(site).items():
            site.swarm.hosts[node].runtime.kill(task_id)
        await site.swarm.run_for(20)
    await site.swarm.run_for(360)
    assert site.nodes("app") == ["m1", "m1", "w1"]


@pytest.mark.long
@pytest.mark.parametrize("fault", [{"refuse": "no image"}, {"prepare_s": "9999"}])
def test_a_move_that_fails_stops_no_replica_and_is_not_repeated(fault):
    @simulated(workers=1)
    async def scenario(site):
        await gather_on_the_manager(site)
        site.swarm.hosts["w1"].runtime.settings_of = lambda _: fault
        before = containers(site)
        await site.swarm.until(lambda: is_decided(site), 1000, "the move is cancelled")
        await site.swarm.run_for(60)
        assert containers(site) == before
        assert [one.reason for one in site.view.events].count("RebalanceCancelled") == 1
        assert await site.reasons() == set()

    scenario()


@pytest.mark.long
@simulated(workers=1)
async def test_replicas_that_no_failure_has_gathered_stay(site):
    await site.call("UpdateNode", api.UpdateNodeRequest(node="w1", availability=AVAILABILITY_PAUSE))
    await deploy(site, app=WEB)
    await site.call(
        "UpdateNode", api.UpdateNodeRequest(node="w1", availability=AVAILABILITY_ACTIVE)
    )
    with cut_off(site, "w1"):
        await site.swarm.run_for(9)
    await site.swarm.run_for(360)
    assert site.nodes("app") == ["m1"] * 3
