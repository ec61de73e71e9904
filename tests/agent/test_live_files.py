"""Live configs and secrets are updated in running tasks without a restart."""

from __future__ import annotations

from swarmpy.pb.dispatcher_pb2 import NewestFile
from swarmpy.pb.objects_pb2 import Config, Task
from swarmpy.pb.specs_pb2 import ConfigSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, TASK_STATE_RUNNING, FileReference
from tests.agent.bed import Bed, on_one_machine, task


def follower() -> Task:
    one = task()
    one.spec.containers[0].configs.append(
        FileReference(name="motd", target="/etc/motd", on_change=FILE_CHANGE_LIVE)
    )
    return one


def version(number: int) -> tuple[Config, NewestFile]:
    config = Config(id=f"c{number}", spec=ConfigSpec(name="motd", data=str(number).encode()))
    return config, NewestFile(id="configs/motd", row_id=config.id)


def shown(harness: Bed) -> bytes:
    (reference,) = follower().spec.containers[0].configs
    spec = harness.runtime.prepared["t1"].find("config", reference)
    return b"" if spec is None else spec.data


@on_one_machine
async def test_a_running_task_gets_the_new_version(harness: Bed) -> None:
    await harness.start_manager()
    harness.manager.assign(*version(1), follower())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert shown(harness) == b"1"
    harness.manager.assign(*version(2))
    await harness.until(lambda: shown(harness) == b"2")
    assert harness.runtime.starts["t1"] == 1


@on_one_machine
async def test_a_task_waits_for_its_live_config(harness: Bed) -> None:
    await harness.start_manager()
    harness.manager.assign(follower())
    harness.start_agent()
    await harness.clock.sleep(5)
    assert "t1" not in harness.runtime.prepared
    harness.manager.assign(*version(1))
    await harness.until_state("t1", TASK_STATE_RUNNING)


@on_one_machine
async def test_an_update_is_retried_when_the_engine_recovers(harness: Bed) -> None:
    await harness.start_manager()
    harness.manager.assign(*version(1), follower())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.available = False
    harness.manager.assign(*version(2))
    await harness.clock.sleep(5)
    harness.runtime.available = True
    await harness.until(lambda: shown(harness) == b"2")


@on_one_machine
async def test_environment_templates_can_use_node_fields(harness: Bed) -> None:
    await harness.start_manager()
    one = task()
    one.spec.containers[0].environment["WHERE"] = "{{.Node.Hostname}}/{{.Task.Slot}}"
    harness.manager.assign(one)
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.runtime.made["t1"].spec.containers[0].environment["WHERE"] == "one/1"
