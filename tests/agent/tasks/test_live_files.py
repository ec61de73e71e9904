"""Live configs and secrets are updated in running tasks without a restart."""

from swarmpy.pb.dispatcher_pb2 import NewestFile
from swarmpy.pb.objects_pb2 import Config, Task
from swarmpy.pb.specs_pb2 import ConfigSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, TASK_STATE_RUNNING, FileReference
from tests.agent.harness import AgentHarness, agent_test, task


def task_with_live_config() -> Task:
    assigned = task()
    assigned.spec.containers[0].configs.append(
        FileReference(name="motd", target="/etc/motd", on_change=FILE_CHANGE_LIVE)
    )
    return assigned


def version(number: int) -> tuple[Config, NewestFile]:
    config = Config(id=f"c{number}", spec=ConfigSpec(name="motd", data=str(number).encode()))
    return config, NewestFile(id="configs/motd", row_id=config.id)


def config_data(harness: AgentHarness) -> bytes:
    (reference,) = task_with_live_config().spec.containers[0].configs
    spec = harness.runtime.prepared["t1"].find("config", reference)
    return b"" if spec is None else spec.data


@agent_test
async def test_a_running_task_gets_the_new_version(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(*version(1), task_with_live_config())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert config_data(harness) == b"1"
    harness.manager.assign(*version(2))
    await harness.until(lambda: config_data(harness) == b"2")
    assert harness.runtime.starts["t1"] == 1


@agent_test
async def test_a_task_waits_for_its_live_config(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task_with_live_config())
    harness.start_agent()
    await harness.clock.sleep(5)
    assert "t1" not in harness.runtime.prepared
    harness.manager.assign(*version(1))
    await harness.until_state("t1", TASK_STATE_RUNNING)


@agent_test
async def test_an_update_is_retried_when_the_engine_recovers(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(*version(1), task_with_live_config())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.available = False
    harness.manager.assign(*version(2))
    await harness.clock.sleep(5)
    harness.runtime.available = True
    await harness.until(lambda: config_data(harness) == b"2")


@agent_test
async def test_environment_templates_can_use_node_fields(harness: AgentHarness) -> None:
    await harness.start_manager()
    assigned = task()
    assigned.spec.containers[0].environment["WHERE"] = "{{.Node.Hostname}}/{{.Task.Slot}}"
    harness.manager.assign(assigned)
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.runtime.made["t1"].spec.containers[0].environment["WHERE"] == "one/1"
