"""The real `machine reboot` and `node drain --wait` on a simulated swarm. No script is executed."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from swarmpy import SyncClient
from swarmpy.cli.machine import inventory, reboot, reboot_required, rolling
from swarmpy.cli.machine.host import report
from swarmpy.client.transport.connection import Connection
from swarmpy.client.transport.targets import SshAddress
from swarmpy.core.model.task import is_serving
from swarmpy.errors import DaemonUnreachable
from swarmpy.manager.dispatcher.balancers import compute_endpoints
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import reboot_pb2 as pb
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, ClusterSpec, StackSpec, VolumeSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE
from tests.operator_sim.virtual_cli import cli, run_program, virtual_clients
from tests.simulation.standby_scene import simulate
from tests.simulation.test_auto_failover import simulate_auto
from tests.simulation.test_notifications import Site, titles
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.data_plane import FakeDataPlane
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import API_PORT, PEOPLE, Swarm
from tests.support.simulator.swarm.workload_specs import TAINT

pytestmark = pytest.mark.slow


class FakeHost:
    def __init__(self, site, address):
        self.site, self.address, self.name = site, address, address.host
        if not site.swarm.hosts[self.name].is_up:
            raise DaemonUnreachable("the host is off")

    def report(self, text):
        report(self.address, text)

    def facts(self):
        return SimpleNamespace(node=SimpleNamespace(node_id=self.name))

    def run(self, script):
        if script == reboot.FACTS_SCRIPT:
            return f"boot-{self.site.rebooted.count(self.name)}\nstarts-at-boot\n"
        if script == reboot_required.SCRIPT:
            return "requested\n" * (self.name == "w1")
        SyncClient.connect().run(self.site.power_cycle(self.name))
        raise DaemonUnreachable("the connection was lost")


class Machines(Site):
    def __init__(self, swarm):
        super().__init__(swarm)
        self.rebooted, self.broken, self.boot_s = [], set(), 20

    async def power_cycle(self, name):
        assert all(host.is_up for host in self.swarm.hosts.values())
        self.rebooted.append(name)
        await self.swarm.crash(name)
        if name not in self.broken:
            asyncio.get_running_loop().call_later(self.boot_s, self.swarm.restart, name)

    async def cli(self, line, code=0, each_second=lambda: None):
        swarm, loop = self.swarm, asyncio.get_running_loop()
        dial = MemoryTransport(swarm.network, PEOPLE, swarm.hosts["m1"].identity).channel
        managers = [f"{name}:{API_PORT}" for name in swarm.world.managers]
        clock = SimpleNamespace(
            monotonic=loop.time, sleep=lambda s: SyncClient.connect().run(asyncio.sleep(s))
        )
        with virtual_clients(), pytest.MonkeyPatch.context() as patch:
            patch.setattr(inventory, "time", clock)
            patch.setattr(inventory, "address_of", lambda node: SshAddress(node.id))
            for module in (reboot, rolling):
                patch.setattr(module, "log_in", lambda x: contextlib.nullcontext(FakeHost(self, x)))
            program = run_program(cli, line.split(), lambda: Connection(managers, dial))
            task = loop.create_task(program)
            while not (await asyncio.wait([task], timeout=1))[0]:
                each_second()
        output = "\n".join(one.text for one in task.result().lines)
        assert task.result().exit_code == code, output
        return output

    async def stack(self, *services, **volume):
        spec = StackSpec(name="s", services=services, volumes=[VolumeSpec(name="s_data", **volume)])
        await self.call("DeployStack", api.DeployStackRequest(spec=spec))
        await self.swarm.run_for(15)

    def nodes(self, name):
        tasks = filter(is_serving, self.swarm.newest_view().tasks)
        running = (one for one in tasks if one.id in self.swarm.hosts[one.node_id].running())
        return sorted(one.node_id for one in running if one.service_name == f"s_{name}")

    async def reasons(self):
        health = await self.call("GetHealth", GetHealthRequest())
        return {one.reason for one in (*health.problems, *health.notes)} - {
            "NoBackup",
            "PathsUnobserved",
        }


def app(name, *constraints, replicas=1):
    task = task_spec(constraints=constraints)
    task.containers[0].labels["fake.start_s"] = "3"
    spec = service_spec(f"s_{name}", replicas=replicas, task=task)
    spec.wait_for_node_s = 0  # like a server
    return spec


def db(*constraints):
    spec = app("db", *constraints)
    spec.task.containers[0].mounts.add(source="s_data", target="/data")
    spec.endpoint.ports.add(target=80, published=5432)
    return spec


def simulated(managers=1, workers=2):
    def decorate(scenario):
        async def main(_rng):
            async with Swarm(1, managers=managers, workers=workers) as swarm:
                site = Machines(swarm)
                request = api.UpdateNodeRequest(node=swarm.tainted, taints_remove=[TAINT.key])
                await site.call("UpdateNode", request)
                await scenario(site)

        def test():
            run(main, 1)

        return test

    return decorate


ON_WORKERS = "node.role == worker"


@simulated(managers=3, workers=0)
async def test_replicas_start_elsewhere_first_and_return_and_the_leader_is_last(site):
    await site.stack(app("web", replicas=3), app("one"))
    leader, counts = site.swarm.leader().name, set()
    before = list(site.swarm.newest_view().nodes), site.nodes("web")
    assert "s_web moves" in await site.cli("machine reboot --all --dry-run")
    assert site.rebooted == []
    assert (list(site.swarm.newest_view().nodes), site.nodes("web")) == before

    def count():
        counts.add((min(3, len(site.nodes("web"))), min(1, len(site.nodes("one")))))

    await site.cli("machine reboot --all", each_second=count)
    assert counts == {(3, 1)}
    assert site.nodes("web") == sorted(site.rebooted) == ["m1", "m2", "m3"]
    assert site.rebooted[-1] == leader
    assert await site.reasons() == set()


@simulated()
async def test_a_host_is_back_only_once_it_has_opened_its_ports(site):
    await site.stack(db("node.hostname == w2"))
    install, installed = FakeDataPlane.install, []

    async def install_slowly(plane, *args, **options):
        if site.rebooted and plane is site.swarm.hosts["w1"].data_plane and not installed:
            await asyncio.sleep(20)
            installed.append(True)
        return await install(plane, *args, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FakeDataPlane, "install", install_slowly)
        await site.cli("machine reboot w1")
    assert installed


@simulated()
async def test_data_stays_with_its_traffic_held_and_nobody_is_paged(site):
    await site.stack(db(ON_WORKERS))
    inbox, [node], holds = await site.add(), site.nodes("db"), []
    assert "outage of s_db" in await site.cli(f"machine reboot {node}", code=1)
    assert site.rebooted == []

    def note_hold():
        view = site.view
        holds.append(
            compute_endpoints(view, view.services.resolve("s_db").id, view.nodes.by_id()).hold_s
        )

    site.boot_s = 150
    await site.cli(f"machine reboot {node} --yes", each_second=note_hold)
    assert site.nodes("db") == [node]
    assert (holds.count(600) > 140, holds[-1]) == (True, 0)
    await site.swarm.run_for(70)
    assert titles(inbox) == []

    site.boot_s = 10
    assert "s_data is copied" in await site.cli(f"machine reboot {node} --move-volumes")
    assert site.nodes("db") == list({"w1", "w2"} - {node})


@simulated()
async def test_a_task_with_a_per_node_volume_waits_for_its_node(site):
    settings = ClusterSpec(per_node_volumes=True)
    await site.call("UpdateCluster", api.UpdateClusterRequest(settings=settings))
    await site.stack(db(ON_WORKERS))
    [node] = site.nodes("db")
    await site.cli(f"machine reboot {node} --yes")
    assert site.nodes("db") == [node]


@simulated(workers=0)
async def test_a_single_host_keeps_its_tasks_until_the_reboot(site):
    await site.stack(app("web"), db())
    assert "no other node can run it" in await site.cli("machine reboot --all --yes")
    assert site.nodes("web") == site.nodes("db") == site.rebooted == ["m1"]


@simulated(managers=2, workers=0)
async def test_a_planned_loss_of_the_quorum_pages_nobody(site):
    inbox, site.boot_s = await site.add(), 120
    assert "control plane" in await site.cli("machine reboot m2", code=1)
    await site.cli("machine reboot m2 --yes")
    assert titles(inbox) == []


@simulated()
async def test_it_stops_at_a_host_that_does_not_return_and_continues_later(site):
    inbox, site.broken = await site.add(), {"w2"}
    assert "not changed: m1" in await site.cli("machine reboot --all -y --timeout 40s", code=5)
    assert await site.reasons() == {"RebootOverdue", "NodeDown"}
    await site.until(lambda: inbox.messages, 90)
    site.swarm.restart("w2")
    await site.cli("machine reboot --all -y")
    assert site.rebooted == ["w1", "w2", "m1"]
    assert await site.reasons() == set()


@simulated()
async def test_an_interrupted_command_is_reported_and_the_node_opens_again(site):
    request = pb.AdvanceRebootRequest(
        node="w1", phase=pb.REBOOT_PHASE_PREPARING, boot_id="boot-0", timeout_s=600
    )
    await site.call("AdvanceReboot", request)
    assert await site.reasons() == {"Rebooting"}
    assert "w1 has not finished" in await site.cli("machine reboot w2", code=6)
    await site.stack(app("web", "node.id == w1"))
    assert site.nodes("web") == []
    await site.swarm.run_for(60)
    assert (await site.reasons(), site.nodes("web")) == ({"RebootOverdue"}, ["w1"])
    await site.cli("node maintenance --clear w1")
    assert await site.reasons() == set()


@simulated()
async def test_a_task_keeps_running_if_its_replacement_is_not_ready_in_time(site):
    slow = app("web", ON_WORKERS)
    slow.task.containers[0].labels["fake.start_s"] = "12"
    await site.stack(slow)
    [node] = site.nodes("web")
    assert "to move" in await site.cli(f"machine reboot {node} --timeout 5s", code=5)
    await site.swarm.run_for(30)
    assert (site.nodes("web"), site.rebooted) == ([node], [])


@simulated()
async def test_if_required_skips_hosts_and_a_paused_node_stays_paused(site):
    await site.stack(app("web", "node.id == w1"))
    await site.cli("node update w1 --availability pause")
    await site.cli("machine reboot --all --if-required --yes")
    assert site.rebooted == site.nodes("web") == ["w1"]
    assert site.view.nodes.get("w1").spec.availability == AVAILABILITY_PAUSE


@pytest.mark.parametrize(("simulator", "boot_s"), [(simulate, 130), (simulate_auto, 20)])
def test_a_volume_is_handed_over_and_no_third_node_gets_a_copy(simulator, boot_s):
    async def scenario(scene):
        site, pair, receivers = Machines(scene.swarm), (scene.source, scene.standby), set()
        inbox, site.boot_s = await site.add(), boot_s

        def note_receivers():
            receivers.update((scene.standby, scene.row.standby.next_node_id))

        output = await site.cli(
            f"machine reboot {pair[0]} --timeout {boot_s + 30}s", each_second=note_receivers
        )
        assert f"handed over without loss to {pair[1]}" in output
        assert (scene.standby, scene.source) == pair
        assert receivers <= {*pair, ""}
        await scene.settle()
        assert titles(inbox) == []

    simulator(scenario, workers=4)


@simulated()
async def test_drain_wait_fails_before_anything_stops_or_returns_when_the_node_is_empty(site):
    await site.stack(app("web", ON_WORKERS, replicas=2), db(ON_WORKERS), scope=VOLUME_SCOPE_PINNED)
    [node] = site.nodes("db")
    assert "s_web fits nowhere" in await site.cli("node drain --wait w1 w2", code=3)
    assert "s_db fits nowhere" in await site.cli(f"node drain --wait {node}", code=3)
    assert {one.spec.availability for one in site.view.nodes} == {AVAILABILITY_ACTIVE}
    assert "Waiting for s_web" in await site.cli(f"node drain --wait --move-volumes {node}")
    assert site.nodes("web") + site.nodes("db") == list({"w1", "w2"} - {node}) * 3
