"""Notifications in a whole swarm: grouping, leader changes, loss of quorum, failing receivers."""

import pytest

from swarmpy.core.notifications.receivers import failure_of
from swarmpy.errors import InvalidInput, NotFound, StorageCorrupt, WrongState
from swarmpy.pb import backups_pb2
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import notifications_pb2 as pb
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, GetHealthRequest
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    FAILURE_ACTION_ROLLBACK,
    RESTART_CONDITION_NONE,
)
from swarmpy.rpc.call_warnings import TRAILER
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_auto_failover import simulate_auto
from tests.support.builders import cron_job_spec, service_spec, task_spec
from tests.support.fakes.sender import Inbox
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.swarm.workload_specs import TOLERATION


class Site:
    def __init__(self, swarm):
        self.swarm = swarm

    @property
    def view(self):
        return self.swarm.stores()[self.swarm.leader().name].view

    async def call(self, method, request):
        with convert_grpc_errors():
            stub = self.swarm.client(self.swarm.leader().name)
            return await getattr(stub, method)(request, timeout=60)

    async def add(self, name="ops", **fields):
        url = f"https://{name}.test/url-secret"
        inbox = self.swarm.world.inboxes.setdefault(url, Inbox())
        await self.call("AddReceiver", pb.AddReceiverRequest(receiver=name, url=url, **fields))
        return inbox

    async def add_pager(self, name="pager", **fields):
        self.swarm.world.inboxes.setdefault(
            f"https://{name}.test/url-secret", Inbox(service="Opsgenie")
        )
        return await self.add(name, **fields)

    async def deploy(self, name, node):
        spec = service_spec(name, task=task_spec(constraints=[f"node.hostname == {node}"]))
        spec.task.placement.tolerations.append(TOLERATION)
        await self.call("CreateService", api.CreateServiceRequest(spec=spec))

    async def until(self, condition, within_s):
        await self.swarm.until(condition, within_s, "the expected notification")

    async def replace_leader(self):
        """Restart the leader's daemon quickly enough that this is not announced."""
        name = self.swarm.leader().name
        await self.swarm.stop(name)
        await self.swarm.run_for(5)
        self.swarm.restart(name)
        await self.swarm.run_for(5)
        assert self.swarm.leader().name != name


def titles(inbox):
    return [message.title.removeprefix("SwarmPy: ") for message in inbox.messages]


def incidents(inbox):
    """Return the subjects of the incidents that were opened, and of those that are still open."""
    opened, current = [], {}
    for message in inbox.messages:
        assert message.incident
        if not message.severity:
            current.pop(message.incident, None)
        elif message.incident not in current:
            current[message.incident] = message.title.split(": ")[-1]
            opened.append(current[message.incident])
    return opened, list(current.values())


def simulate(scenario, managers=1, workers=1, seed=1):
    async def main(_rng):
        async with Swarm(seed, managers=managers, workers=workers) as swarm:
            await scenario(Site(swarm))

    run(main, seed)


def test_a_dead_node_is_one_message_and_one_write_and_stops_the_heartbeat():
    async def scenario(site):
        await site.deploy("web", "w1")
        await site.deploy("db", "w1")
        ops, beat = await site.add(), await site.add("beat", heartbeat=True, stop_on_problems=True)
        shop = await site.add("shop", namespaces=["shop"])
        await site.swarm.run_for(15)
        index = site.view.index
        await site.swarm.run_for(60)
        assert (ops.messages, beat.pings, site.view.index) == ([], 2, index)

        await site.swarm.crash("w1")
        await site.swarm.run_for(55)
        assert ops.messages == []
        index = site.view.index
        await site.swarm.run_for(60)
        assert titles(ops) == ["Critical: NodeDown node w1"]
        assert "Remedy: start that host" in ops.messages[0].body
        assert (beat.pings, site.view.index) == (2, index + 1)

        site.swarm.restart("w1")
        await site.swarm.run_for(100)
        assert titles(ops)[1:] == ["Resolved: NodeDown node w1"]
        assert (beat.pings, beat.messages, shop.attempts) == (4, [], 0)

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.long) for n in (2, 3, 4))])
def test_a_change_of_leader_neither_repeats_nor_drops_a_message(seed):
    async def scenario(site):
        ops, late = await site.add(), await site.add("late", namespaces=["default"])
        late.error = "it refused the connection"
        await site.deploy("web", "w1")
        await site.swarm.run_for(5)
        await site.swarm.crash("w1")
        await site.swarm.run_for(30)
        await site.replace_leader()  # before the message
        await site.until(lambda: ops.messages, 120)
        await site.swarm.run_for(1)
        await site.replace_leader()  # after it, and while another is queued
        late.error = ""
        await site.swarm.run_for(80)
        assert titles(ops) == ["Critical: NodeDown node w1"]
        assert titles(late) == ["Critical: TasksPending service web"]

        site.swarm.restart("w1")
        await site.swarm.run_for(20)
        await site.replace_leader()  # before the message of the end
        await site.swarm.run_for(80)
        assert titles(ops)[1:] == ["Resolved: NodeDown node w1"]
        assert titles(late)[1:] == ["Resolved: TasksPending service web"]

    simulate(scenario, managers=3, seed=seed)


@pytest.mark.long
def test_a_dead_leader_is_one_message():
    async def scenario(site):
        ops, name = await site.add(), site.swarm.leader().name
        await site.deploy("web", name)
        await site.swarm.run_for(5)
        await site.swarm.crash(name)
        await site.swarm.run_for(180)
        assert titles(ops) == [f"Critical: NodeDown node {name}"]

    simulate(scenario, managers=3, workers=0)


@pytest.mark.parametrize(
    ("managers", "lost"),
    [(3, ("m1", "m2")), pytest.param(5, ("m1", "m3", "m5"), marks=pytest.mark.long)],
)
def test_one_of_the_managers_without_quorum_reports_it(managers, lost):
    async def scenario(site):
        ops, beat = await site.add(), await site.add("beat", heartbeat=True)
        await site.swarm.run_for(1)
        for name in lost:
            await site.swarm.crash(name)
        await site.swarm.run_for(130)
        reporter = min(set(site.swarm.world.managers) - set(lost))
        assert (titles(ops), beat.pings) == ([f"Critical: NoLeader manager {reporter}"], 0)
        assert f"unreachable: {', '.join(lost)}" in ops.messages[0].body
        for name in lost:
            site.swarm.restart(name)
        await site.swarm.run_for(90)
        assert titles(ops)[1:] == [f"Resolved: NoLeader manager {reporter}"]
        assert beat.pings

    simulate(scenario, managers=managers, workers=0)


@pytest.mark.long
def test_a_leader_that_is_cut_off_reports_only_that():
    async def scenario(site):
        ops, name = await site.add(), site.swarm.leader().name
        for other in set(site.swarm.hosts) - {name}:
            site.swarm.partition(name, other)
        await site.swarm.run_for(200)
        assert sorted(titles(ops)) == [
            f"Critical: NoLeader manager {name}",
            f"Critical: NodeDown node {name}",
        ]

    simulate(scenario, managers=3, workers=0)


def test_a_hanging_receiver_delays_no_other_and_is_reported_to_it():
    async def scenario(site):
        slow, ops = await site.add("hanging"), await site.add()
        slow.delay_s = 3600
        await site.deploy("web", "nowhere")
        await site.until(lambda: ops.messages, 75)
        await site.until(lambda: ops.messages[1:], 240)
        assert titles(ops)[1] == "Warning: ReceiverFailing receiver hanging"
        assert "did not respond within 30 s" in ops.messages[1].body
        assert slow.attempts <= 4
        test = pb.TestReceiverRequest(receiver="hanging")
        with pytest.raises(WrongState, match="receiver hanging: it did not respond"):
            await site.call("TestReceiver", test)

        slow.delay_s = 0.1
        await site.call("TestReceiver", test)
        await site.swarm.run_for(11)
        assert titles(slow) == ["Test message", "Critical: TasksPending service web"]
        assert not site.view.receivers.resolve("hanging").state.error

    simulate(scenario, workers=0)


def test_each_failed_update_is_announced_at_once():
    async def scenario(site):
        ops, pager = await site.add(), await site.add("pager", severity=SEVERITY_CRITICAL)
        await site.deploy("web", "m1")
        await site.swarm.run_for(15)
        for number in (1, 2):
            service = site.view.services.resolve("web")
            request = api.UpdateServiceRequest(service="web", spec=service.spec)
            request.spec.task.containers[0].labels["fake.image"] = "missing"
            request.spec.update.failure_action = FAILURE_ACTION_ROLLBACK
            await site.call("UpdateService", request)
            await site.swarm.run_for(30)
            assert titles(ops) == ["Warning: RollingBack service web"] * number
        await site.swarm.run_for(70)
        assert (len(ops.messages), pager.messages) == (2, [])
        assert "then deploy a corrected version" in ops.messages[0].body

    simulate(scenario, workers=0)


def test_a_failed_cron_run_and_a_damaged_repository_are_announced():
    async def scenario(site):
        ops, spec = await site.add(), cron_job_spec(schedule="@every 40s")
        spec.job.task.containers[0].labels.update({"fake.exit_after_s": "1", "fake.exit_code": "3"})
        spec.job.task.restart.condition = RESTART_CONDITION_NONE
        spec.job.task.placement.tolerations.append(TOLERATION)
        await site.call("CreateCronJob", api.CreateCronJobRequest(spec=spec))
        await site.swarm.run_for(150)
        assert titles(ops) == ["Warning: CronJobFailed cron job nightly"]

        access = {"location": "/backups", "password": "hush"}
        request = backups_pb2.AddRepositoryRequest(repository="main", access=access)
        await site.call("AddRepository", request)
        site.swarm.world.repositories["/backups"].is_damaged = True
        with pytest.raises(StorageCorrupt):
            await site.call("VerifyRepository", backups_pb2.VerifyRepositoryRequest())
        await site.swarm.run_for(75)
        assert titles(ops)[1:] == ["Critical: RepositoryCheckFailed repository main"]

    simulate(scenario, workers=0)


@pytest.mark.long
def test_a_failover_is_part_of_the_message_about_its_node():
    async def scenario(scene):
        ops, source = await Site(scene.swarm).add(), scene.source
        await scene.swarm.crash(source)
        await scene.swarm.run_for(120)
        [title] = titles(ops)
        assert title.startswith(f"Critical: NodeDown node {source} and ")
        assert "VolumeFailedOver volume" in ops.messages[0].body
        assert "swarmpy volume prune-diverged" in ops.messages[0].body

    simulate_auto(scenario)


def test_receivers_are_validated_replaced_limited_and_never_show_their_url():
    async def scenario(site):
        assert "notifications" not in site.view.cluster.required_capabilities
        for fields in (
            {"receiver": "ops", "url": "unknown://url-secret"},
            {"receiver": "ops", "url": "mailto://url-secret", "heartbeat": True},
            {"receiver": "ops", "url": "https://a.test/url-secret\nmore", "heartbeat": True},
            {"receiver": "ops", "url": "json://url-secret", "stop_on_problems": True},
            {"receiver": "https://ops.test/url-secret", "url": "ops"},
        ):
            with pytest.raises(InvalidInput) as refused:
                await site.call("AddReceiver", pb.AddReceiverRequest(**fields))
            assert "url-secret" not in str(refused.value)
        for number in range(16):
            await site.add(f"r{number}")
        with pytest.raises(WrongState, match="already has 16 receivers"):
            await site.add()
        await site.add("r0", severity=SEVERITY_CRITICAL)
        listed = await site.call("ListReceivers", pb.ListReceiversRequest())
        assert (len(listed.receivers), listed.receivers[0].severity) == (16, SEVERITY_CRITICAL)
        assert "url-secret" not in f"{listed}{list(site.view.events)}"
        assert "notifications" in site.view.cluster.required_capabilities

        for row in listed.receivers:
            await site.call("RemoveReceiver", pb.RemoveReceiverRequest(receiver=row.name))
        with pytest.raises(NotFound):
            await site.call("TestReceiver", pb.TestReceiverRequest(receiver="r0"))
        await site.swarm.run_for(11)
        beat = await site.add(heartbeat=True)
        await site.until(lambda: beat.pings, 11)

    simulate(scenario, workers=0)


@pytest.mark.long
def test_an_hour_of_deployments_drains_and_restarts_sends_no_message():
    async def deploy(site, version):
        specs = [
            service_spec(f"s_{name}", replicas=replicas, task=task_spec(f"app:{version}"))
            for name, replicas in (("web", 3), ("db", 1))
        ]
        await site.call(
            "DeployStack", api.DeployStackRequest(spec={"name": "s", "services": specs})
        )

    async def set_availability(site, name, availability):
        await site.call("UpdateNode", api.UpdateNodeRequest(node=name, availability=availability))

    async def scenario(site):
        swarm, ops = site.swarm, await site.add()
        for version, name in enumerate(["w1", "m1", "m2", "m3"] * 3):
            swarm.slow_disk(name, 0.3)
            await deploy(site, version)
            await swarm.run_for(60)
            await swarm.stop_for_restart(name)
            await swarm.run_for(20)
            swarm.restart(name)
            await swarm.run_for(60)
            await set_availability(site, name, AVAILABILITY_DRAIN)
            await swarm.run_for(30)
            await swarm.crash(name)
            await swarm.run_for(150 if name == "w1" else 40)  # a reboot
            swarm.restart(name)
            await swarm.run_for(30)
            await set_availability(site, name, AVAILABILITY_ACTIVE)
            await swarm.run_for(40)
            swarm.heal()
        assert titles(ops) == []

    simulate(scenario, managers=3)


def test_no_alarm_arrives_after_the_node_is_repaired():
    async def scenario(site):
        ops = await site.add()
        ops.error = "it refused the connection"
        await site.swarm.crash("w1")
        await site.until(lambda: ops.attempts, 120)
        site.swarm.restart("w1")
        await site.swarm.run_for(25)
        ops.error = ""
        await site.swarm.run_for(120)
        assert titles(ops) == ["Resolved: NodeDown node w1"]

    simulate(scenario)


def test_an_event_that_has_waited_for_a_node_is_no_alarm_after_its_repair():
    async def scenario(site):
        ops = await site.add()
        await site.deploy("web", "m1")
        await site.swarm.crash("w1")
        await site.swarm.run_for(30)
        for label in ("fake.image", "corrected"):
            request = api.UpdateServiceRequest(
                service="web", spec=site.view.services.resolve("web").spec
            )
            request.spec.task.containers[0].labels[label] = "missing"
            request.spec.update.failure_action = FAILURE_ACTION_ROLLBACK
            await site.call("UpdateService", request)
            await site.swarm.run_for(18)
        await site.swarm.run_for(60)
        assert titles(ops) == ["Earlier: RollingBack service web", "Critical: NodeDown node w1"]
        assert "RollingBack" not in ops.messages[1].body

    simulate(scenario)


def test_a_refused_recipient_neither_repeats_nor_delays_the_messages_of_the_others():
    async def scenario(site):
        ops, left = await site.add(), Inbox(error="the mail server refused the recipient")
        ops.others.append(left)
        for count, name in enumerate(("first", "second")):
            await site.deploy(name, "nowhere")
            await site.until(lambda count=count: ops.messages[count:], 85)
        expected = [f"Critical: TasksPending service {name}" for name in ("first", "second")]
        problems = (await site.call("GetHealth", GetHealthRequest())).problems
        assert f"recipient 2: {left.error}" in [problem.cause for problem in problems]
        await site.swarm.stop("m1")
        site.swarm.restart("m1")
        left.error = ""
        await site.swarm.run_for(60)
        assert titles(ops) == titles(left) == expected
        assert not failure_of(site.view.receivers.resolve("ops"))

    simulate(scenario, workers=0)


def test_a_new_heartbeat_stops_only_when_no_receiver_can_be_told():
    async def scenario(site):
        await site.add("old", heartbeat=True, stop_on_problems=True)
        await site.deploy("web", "nowhere")
        await site.swarm.run_for(45)
        old, new = await site.add("old", heartbeat=True), await site.add("new", heartbeat=True)
        ops, old.pings = await site.add(), 0
        await site.swarm.run_for(80)
        assert (old.pings, new.pings) == (0, 2)
        ops.error = "it refused the connection"
        await site.deploy("db", "nowhere")
        await site.until(lambda: site.view.receivers.resolve("ops").state.error, 150)
        new.pings = 0
        await site.swarm.run_for(130)
        assert new.pings == 0
        ops.error = ""
        await site.until(lambda: new.pings, 320)

    simulate(scenario, workers=0)


def test_a_test_a_new_url_and_a_removal_leave_no_incident_open():
    async def scenario(site):
        pager, web = await site.add_pager(), "TasksPending service web"
        await site.deploy("web", "nowhere")
        await site.swarm.run_for(85)
        await site.call("TestReceiver", pb.TestReceiverRequest(receiver="pager"))
        await site.add_pager(severity=SEVERITY_CRITICAL)
        await site.swarm.run_for(20)
        assert incidents(pager) == ([web, "Test receiver pager"], [web])

        other = site.swarm.world.inboxes["other://"] = Inbox(service="Pager Duty")
        await site.call("AddReceiver", pb.AddReceiverRequest(receiver="pager", url="other://"))
        await site.swarm.run_for(20)
        assert (incidents(pager)[1], incidents(other)) == ([], ([web], [web]))
        await site.call("RemoveReceiver", pb.RemoveReceiverRequest(receiver="pager"))
        assert incidents(other) == ([web], [])

    simulate(scenario, workers=0)


def test_what_a_receiver_cannot_do_is_a_warning():
    async def scenario(site):
        inboxes, warnings = site.swarm.world.inboxes, []
        inboxes["spike://"] = Inbox(service="Spike.sh")
        pager = await site.add_pager()
        await site.deploy("web", "nowhere")
        await site.swarm.run_for(85)
        pager.error = "it responded with HTTP status 429"
        stub = site.swarm.client("m1")
        beat = {"url": "https://beat.test", "heartbeat": True, "severity": SEVERITY_CRITICAL}
        for method, request in (
            (stub.AddReceiver, pb.AddReceiverRequest(receiver="spike", url="spike://")),
            (stub.AddReceiver, pb.AddReceiverRequest(receiver="beat", **beat)),
            (stub.RemoveReceiver, pb.RemoveReceiverRequest(receiver="pager")),
        ):
            await (call := method(request, timeout=60))
            warnings += (text for key, text in await call.trailing_metadata() if key == TRAILER)
        facts = (b"cannot close incidents", b"--stop-on-problems", b"open incidents at Opsgenie")
        assert all(fact in text for fact, text in zip(facts, warnings, strict=True))

    simulate(scenario, workers=0)


def test_a_new_leader_closes_an_incident_whose_delivery_was_never_stored():
    async def scenario(site):
        pager = await site.add_pager()
        await site.deploy("web", "nowhere")
        await site.swarm.run_for(5)
        await site.deploy("db", "w1")
        await site.swarm.crash("w1")
        await site.until(lambda: len(incidents(pager)[1]) == 2, 120)
        await site.swarm.crash("m1")
        site.swarm.restart("m1")
        site.swarm.restart("w1")
        await site.swarm.run_for(150)
        opened, current = incidents(pager)
        assert sorted(opened) == ["NodeDown node w1", "TasksPending service web"]
        assert current == ["TasksPending service web"]

    simulate(scenario)


def test_the_leader_closes_the_incident_of_a_lost_quorum_whose_reporter_was_restarted():
    async def scenario(site):
        pager = await site.add_pager()
        await site.swarm.run_for(1)
        for name in ("m1", "m2"):
            await site.swarm.crash(name)
        await site.until(lambda: incidents(pager)[1], 130)
        await site.swarm.crash("m3")
        for name in ("m1", "m2", "m3"):
            site.swarm.restart(name)
        await site.swarm.run_for(90)
        assert incidents(pager) == (["NoLeader manager m3"], [])

    simulate(scenario, managers=3, workers=0)


def test_a_quorum_that_is_lost_again_repeats_its_alarm_under_the_same_key():
    async def scenario(site):
        pager = await site.add_pager()
        await site.swarm.run_for(1)
        for name in ("m1", "m2"):
            await site.swarm.crash(name)
        await site.until(lambda: incidents(pager)[1], 130)
        site.swarm.restart("m1")
        await site.swarm.run_for(30)
        await site.swarm.crash("m1")
        await site.swarm.run_for(30)
        assert titles(pager) == ["Critical: NoLeader manager m3"] * 2
        assert incidents(pager) == (["NoLeader manager m3"],) * 2

    simulate(scenario, managers=3, workers=0)
