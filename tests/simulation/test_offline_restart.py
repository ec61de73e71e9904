"""Restarts in place by an agent that has no leader."""

import pytest

from swarmpy.core.container.restarts.offline_restart import OFFLINE_AFTER_MS
from swarmpy.core.container.restarts.offline_start import is_replaced
from swarmpy.core.model.task import is_serving, restart_count
from swarmpy.errors import WrongState
from swarmpy.manager.health.offline import unstored_secrets_note
from swarmpy.pb.control_pb2 import (
    CreateSecretRequest,
    CreateServiceRequest,
    RemoveServiceRequest,
    UpdateClusterRequest,
)
from swarmpy.pb.specs_pb2 import ReplicatedJobMode
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_SHUTDOWN,
    PortConfig,
)
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_scenarios import running, until_running
from tests.support.builders import service_spec, stateful_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.machine import STATE_DIR
from tests.support.simulator.swarm.one_at_a_time import DATA, declare_data
from tests.support.simulator.swarm.settled import unsettled
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.swarm.workload_specs import TOLERATION

pytestmark = pytest.mark.slow

OFFLINE_S = OFFLINE_AFTER_MS / 1000 + 20
"""Long enough for an agent to notice that its session is dead, and to count as offline."""


def simulate(scenario):
    """Run a scenario with one manager and two workers."""

    async def main(_rng):
        async with Swarm(1, managers=1, workers=2) as swarm:
            await scenario(swarm)

    run(main, 1)


def on_a_worker(**labels):
    labels = {f"fake.{name}": str(value) for name, value in labels.items()}
    spec = task_spec(labels=labels, constraints=["node.role == worker"])
    spec.placement.tolerations.append(TOLERATION)
    return spec


def web(task):
    return service_spec("web", replicas=1, task=task, ports=[PortConfig(target=80, published=8001)])


async def deploy(swarm, spec):
    """Return the id of the service's only task, and its host."""
    await swarm.client().CreateService(CreateServiceRequest(spec=spec), timeout=15)
    await until_running(swarm, 1, within_s=10)
    await swarm.run_for(5)
    [(task_id, node)] = running(swarm).items()
    return task_id, swarm.hosts[node]


async def lose_the_manager(swarm):
    await swarm.stop("m1")
    await swarm.run_for(OFFLINE_S)


async def recover(swarm):
    swarm.restart("m1")
    await swarm.run_for(30)
    return swarm.stores()["m1"].view


def local(host, task_id):
    return next(task for task in host.daemon.running_agent.tasks() if task.id == task_id)


@pytest.mark.parametrize("is_pod", [False, True])
def test_a_crashed_container_is_restarted_in_place_and_reported_later(is_pod):
    async def scenario(swarm):
        spec = on_a_worker(healthy_after_s=2)
        spec.containers[0].health_check.test.extend(["CMD", "true"])
        if is_pod:
            spec.containers[0].pre_stop.exec.command.append("true")
        task_id, host = await deploy(swarm, web(spec))
        await lose_the_manager(swarm)
        host.runtime.kill(task_id)
        await swarm.run_for(1)
        assert task_id in running(swarm)
        assert not is_serving(local(host, task_id))
        await swarm.run_for(2)
        assert is_serving(local(host, task_id))

        view = await recover(swarm)
        [task] = view.tasks
        assert (task.id, restart_count(task), is_serving(task)) == (task_id, 1, True)
        [event] = [event for event in view.events if event.reason == "TaskRestartedOffline"]
        assert "once while its node had no leader: terminated with exit code 137" in event.message
        assert unsettled(swarm) == []

    simulate(scenario)


def test_a_crash_just_after_the_loss_is_restarted_once_the_loss_has_lasted():
    async def scenario(swarm):
        task_id, host = await deploy(swarm, web(on_a_worker()))
        await swarm.stop("m1")
        await swarm.run_for(1)
        host.runtime.kill(task_id)
        await swarm.run_for(OFFLINE_AFTER_MS / 1000 - 2)
        assert not running(swarm)
        assert not is_serving(local(host, task_id))
        await until_running(swarm, 1, within_s=2)

    simulate(scenario)


def test_after_a_brief_loss_the_leader_replaces_the_task():
    async def scenario(swarm):
        task_id, host = await deploy(swarm, web(on_a_worker()))
        await swarm.stop("m1")
        await swarm.run_for(1)
        host.runtime.kill(task_id)
        await swarm.run_for(1)
        view = await recover(swarm)
        assert view.tasks.get(task_id).status.state == TASK_STATE_FAILED
        assert host.runtime.starts[task_id] == 1
        assert unsettled(swarm) == []

    simulate(scenario)


def test_an_unhealthy_container_is_stopped_and_restarted_each_time():
    async def scenario(swarm):
        spec = on_a_worker(unhealthy_after_s=60)
        spec.containers[0].health_check.test.extend(["CMD", "true"])
        task_id, host = await deploy(swarm, web(spec))
        await swarm.stop("m1")
        await swarm.run_for(130)
        assert host.runtime.starts[task_id] == 3
        assert is_serving(local(host, task_id))

    simulate(scenario)


def test_restarts_back_off_and_share_max_attempts_with_the_leader():
    async def scenario(swarm):
        spec = on_a_worker()
        spec.restart.delay_s, spec.restart.max_attempts = 2, 3
        first, host = await deploy(swarm, web(spec))
        host.runtime.kill(first)
        await swarm.run_for(5)
        [(task_id, node)] = running(swarm).items()
        await lose_the_manager(swarm)
        for delay_s in (4, 8):
            swarm.hosts[node].runtime.kill(task_id)
            await swarm.run_for(delay_s - 0.1)
            assert not running(swarm)
            await until_running(swarm, 1, within_s=0.3)
        swarm.hosts[node].runtime.kill(task_id)
        await swarm.run_for(30)

        view = await recover(swarm)
        assert not running(swarm)
        assert view.tasks.get(task_id).desired_state == TASK_STATE_COMPLETE
        assert restart_count(view.tasks.get(task_id)) == 3

    simulate(scenario)


def job():
    spec = service_spec("job", task=on_a_worker())
    spec.replicated_job.CopyFrom(ReplicatedJobMode(completions=1))
    return spec


def with_condition(condition):
    spec = web(on_a_worker())
    spec.task.restart.condition = condition
    return spec


@pytest.mark.parametrize(
    ("spec", "exit_code"),
    [
        (job(), 1),
        (stateful_spec("db", replicas=1, task=on_a_worker()), 1),
        (with_condition(RESTART_CONDITION_NONE), 1),
        (with_condition(RESTART_CONDITION_ON_FAILURE), 0),
    ],
    ids=["job", "stateful without a volume", "condition none", "completed"],
)
def test_these_tasks_stay_down(spec, exit_code):
    async def scenario(swarm):
        task_id, host = await deploy(swarm, spec)
        await lose_the_manager(swarm)
        host.runtime.kill(task_id, exit_code)
        await swarm.run_for(30)
        assert not running(swarm)

    simulate(scenario)


async def crash_behind_a_partition(swarm, task_id, host, instances):
    swarm.partition("m1", host.name)
    await swarm.run_for(OFFLINE_S)
    host.runtime.kill(task_id)
    await swarm.run_for(5)
    assert task_id in running(swarm)
    assert len(running(swarm)) == instances
    swarm.heal()
    await swarm.run_for(30)
    assert unsettled(swarm) == []


def test_a_restarted_replica_that_was_replaced_is_stopped():
    async def scenario(swarm):
        task_id, host = await deploy(swarm, web(on_a_worker()))
        await crash_behind_a_partition(swarm, task_id, host, instances=2)
        assert swarm.stores()["m1"].view.tasks.get(task_id).status.state == TASK_STATE_SHUTDOWN

    simulate(scenario)


def test_a_task_on_a_bound_volume_is_restarted_and_keeps_running():
    async def scenario(swarm):
        await declare_data(swarm.stores()["m1"])
        spec = stateful_spec("db", replicas=1, task=on_a_worker())
        spec.task.containers[0].mounts.add(type="MOUNT_TYPE_VOLUME", source=DATA, target="/data")
        task_id, host = await deploy(swarm, spec)
        await crash_behind_a_partition(swarm, task_id, host, instances=1)
        assert list(running(swarm)) == [task_id]

    simulate(scenario)


@pytest.mark.parametrize("is_pod", [False, True])
@pytest.mark.parametrize("reboots", [False, True])
def test_a_crash_before_the_node_has_noticed_the_loss_is_restarted(is_pod, reboots):
    async def scenario(swarm):
        spec = on_a_worker()
        if is_pod:
            spec.containers[0].pre_stop.exec.command.append("true")
        task_id, host = await deploy(swarm, web(spec))
        await swarm.crash("m1")
        host.runtime.kill(task_id)
        await swarm.run_for(2)
        assert local(host, task_id).status.state == TASK_STATE_FAILED
        if reboots:
            await swarm.crash(host.name)
            swarm.restart(host.name)
        await swarm.run_for(OFFLINE_S)
        assert is_serving(local(host, task_id))
        await recover(swarm)
        assert list(running(swarm)) == [task_id]
        assert unsettled(swarm) == []

    simulate(scenario)


def test_the_other_nodes_learn_which_tasks_still_wait_for_a_node_that_is_down():
    async def scenario(swarm):
        await declare_data(swarm.stores()["m1"])
        spec = stateful_spec("db", replicas=1, task=on_a_worker())
        spec.task.containers[0].mounts.add(type="MOUNT_TYPE_VOLUME", source=DATA, target="/data")
        task_id, host = await deploy(swarm, spec)
        version = local(host, task_id).version
        policy = swarm.hosts["m1"].daemon.running_agent._offline.record.policy
        await swarm.crash(host.name)
        await swarm.run_for(20)
        assert [is_replaced(task_id, version, one) for one in policy.absent_nodes] == [False]
        await swarm.client().RemoveService(RemoveServiceRequest(service="db"), timeout=15)
        await swarm.run_for(2)
        assert [is_replaced(task_id, version, one) for one in policy.absent_nodes] == [True]
        swarm.restart(host.name)
        await swarm.run_for(10)
        assert not policy.absent_nodes

    simulate(scenario)


def test_the_setting_and_autolock_decide_which_nodes_store_secrets():
    async def scenario(swarm):
        client, spec = swarm.client(), on_a_worker()
        secret = CreateSecretRequest(spec={"name": "key", "data": b"x"})
        await client.CreateSecret(secret, timeout=15)
        spec.containers[0].secrets.add(name="key", target="/key")
        _, worker = await deploy(swarm, web(spec))

        async def after(**request):
            await client.UpdateCluster(UpdateClusterRequest(**request), timeout=15)
            await swarm.run_for(2)
            view = swarm.stores()["m1"].view
            manager = swarm.hosts["m1"].daemon.running_agent._offline.record.policy
            files = worker.disk.list_dir(STATE_DIR / "agent" / "assignment-files")
            notes = [note.cause for note in unstored_secrets_note(view, bool)]
            assert any("web would not start" in cause for cause in notes) == (not files)
            return manager.stores_secrets, bool(files)

        assert await after() == (True, True)
        assert await after(settings={"store_secrets": False}) == (True, False)
        assert await after(settings={"store_secrets": True}) == (True, True)
        assert await after(autolock=True) == (False, False)
        with pytest.raises(WrongState, match="autolock"), convert_grpc_errors():
            await after(settings={"store_secrets": True})

    simulate(scenario)


def test_a_host_that_may_be_a_clone_starts_nothing_until_it_has_the_address():
    async def scenario(swarm):
        task_id, host = await deploy(swarm, web(on_a_worker()))
        await swarm.stop("m1")
        await swarm.crash(host.name)
        host.runtime.crash()
        host.missing_addresses = [host.address]
        swarm.restart(host.name)
        await swarm.run_for(OFFLINE_S)
        assert not running(swarm)
        host.missing_addresses = []
        await swarm.run_for(OFFLINE_S)
        assert task_id in running(swarm)

    simulate(scenario)
