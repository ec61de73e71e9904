"""The container in which a backup command runs."""

from swarmpy.core.storage.backups.source import command_container
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.core.storage.standby.builders import cluster, mounted
from tests.support import builders


def test_the_command_does_not_run_in_a_one_off_task():
    made = cluster(mounted("data"))
    service = made.services["data"]
    shell, server = (builders.task(key, of=service, state=TASK_STATE_RUNNING) for key in "12")
    shell.volumes["data"] = server.volumes["data"] = made.volume.id
    shell.one_off.SetInParent()
    assert command_container(made.volume, [shell, server]) == (server, "")
