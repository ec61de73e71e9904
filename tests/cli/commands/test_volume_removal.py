"""Commands that remove data, or leave it behind, say which and where."""

import grpc
import pytest

from swarmpy import SyncClient
from swarmpy.cli.machine.remove import _warn_about_quorum
from swarmpy.cli.machine.volumes import check_volumes, stuck_services
from swarmpy.errors import InUse
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Node, Service, Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_VOLUME,
    NODE_STATE_DOWN,
)
from tests.support import builders

PLAIN = {"binding": VOLUME_BINDING_BOUND}
PINNED = {"spec": {"scope": VOLUME_SCOPE_PINNED}}
DIRECTORY = {**PLAIN, "host_path": {"path": "/d"}, "spec": {"options": {"device": "/d"}}}
PER_NODE = {}
NFS = {"spec": {"options": {"type": "nfs", "device": ":/data"}}}


@pytest.fixture(autouse=True)
def _frozen(swarm):
    swarm.freeze()


def put_volume(swarm, kind, *, used=True, volume_error="", **fields):
    """Store a volume on w1, and with `used` a service that mounts it."""
    row = Volume(node_ids=["w1"], **kind, **fields)
    row.spec.name = "data"
    swarm.put("volumes", row)
    if used:
        service = builders.service(spec=builders.service_spec("db"))
        service.spec.task.containers[0].mounts.add(
            type=MOUNT_TYPE_VOLUME, source="data", target="/data"
        )
        service.volume_error = volume_error
        swarm.put("services", service)


def test_volume_rm_says_where_the_data_is_removed(run, swarm):
    with swarm.edit("nodes", "m1") as node:
        node.status.state = NODE_STATE_DOWN
    put_volume(swarm, PLAIN, candidate_node_ids=["m1"])
    result = run("volume", "rm", "--force", "data")
    assert result.stdout == "data\n"
    assert result.stderr == "removing volume data and its data on w1, m1 (when it is back)\n"


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        (PLAIN, "the only copy of volume data is on w1"),
        ({**PLAIN, "backup": {"snapshot_id": "1"}}, "its backup; swarmpy status"),
        (DIRECTORY, "[MachineKeepsPaths]"),
        ({**DIRECTORY, "backup": {"snapshot_id": "1"}}, "[RemovedNodeNeedsRestore]"),
        (PER_NODE, "a copy of volume data stays"),
    ],
)
def test_node_rm_lists_the_volumes_of_the_node(run, swarm, kind, expected):
    put_volume(swarm, kind)
    result = run("node", "rm", "--force", "w1")
    assert (result.exit_code, result.stdout, expected in result.stderr) == (0, "w1\n", True)


@pytest.mark.parametrize(
    ("used", "expected"),
    [(True, "move with their tasks: data"), (False, "because nothing mounts them: data")],
)
def test_a_drain_does_not_ask_about_a_plain_volume(run, swarm, used, expected):
    put_volume(swarm, PLAIN, used=used)
    result = run("node", "drain", "w1")
    assert (result.exit_code, expected in result.stderr) == (0, True)
    assert swarm.find("nodes", "w1").spec.availability == AVAILABILITY_DRAIN


def test_a_drain_does_not_announce_a_move_that_is_impossible(run, swarm):
    put_volume(swarm, PLAIN)
    with swarm.edit("services", "db") as service:
        service.spec.task.placement.constraints.append("node.id == w1")
    output = run("node", "drain", "w1").stderr
    assert ("DrainCannotMove" in output, "move with their tasks" in output) == (True, False)


def test_a_drain_and_machine_rm_name_the_bind_directories_of_the_node(run, swarm):
    node_id = swarm.find("nodes", "w1").id
    mount = {"type": MOUNT_TYPE_BIND, "source": "/srv/data", "node_ids": [node_id]}
    task = {"containers": [{"mounts": [mount]}]}
    service = swarm.put("services", Service(spec={"name": "db", "task": task}))
    swarm.put("tasks", Task(spec=task, service_id=service.id, node_id=node_id))
    result = run("node", "drain", "w1")
    assert (result.exit_code, "/srv/data exists only on w1" in result.stderr) == (0, True)
    with SyncClient.connect() as client:
        check_volumes(client, client.node("m1"), force=False, will_move=True)
        with pytest.raises(InUse, match="would leave the swarm: /srv/data"):
            check_volumes(client, client.node("w1"), force=False, will_move=True)


@pytest.mark.usefixtures("run")
@pytest.mark.parametrize(
    ("kind", "hint"),
    [(PLAIN, ""), (NFS, ""), (PINNED, "drain --move-volumes"), (PER_NODE, "volume backup")],
)
def test_machine_rm_gives_a_hint_that_helps_with_the_volume(swarm, kind, hint):
    put_volume(swarm, kind)
    with SyncClient.connect() as client:
        try:
            check_volumes(client, client.node("w1"), force=False, will_move=True)
        except InUse as error:
            remedy = error.remedy
        else:
            remedy = ""
    assert (hint in remedy, bool(remedy)) == (True, bool(hint))


@pytest.mark.usefixtures("run")
def test_machine_rm_stops_when_a_volume_cannot_move(swarm):
    put_volume(swarm, PLAIN, volume_error="no other node")
    with SyncClient.connect() as client:
        with pytest.raises(InUse, match="db: no other node"):
            stuck_services(client, client.node("w1"), force=False)
        assert stuck_services(client, client.node("w1"), force=True) == {"db"}


@pytest.mark.usefixtures("run")
@pytest.mark.parametrize(("managers", "warns"), [(3, True), (4, False)])
def test_machine_rm_warns_when_two_managers_remain(swarm, capsys, managers, warns):
    nodes = [swarm.put("nodes", Node(manager={})) for _ in range(managers - 1)]
    with SyncClient.connect() as client:
        _warn_about_quorum(client, nodes[0])
    assert ("two managers remain" in capsys.readouterr().err) == warns


def test_a_drain_still_warns_if_the_leader_cannot_answer_what_if(run, swarm, endpoint):
    async def unimplemented(_handler, _request, context):
        await context.abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")

    endpoint.wrappers["NodeWhatIf"] = unimplemented
    put_volume(swarm, PINNED)
    result = run("node", "what-if", "w1")
    assert (result.exit_code, "does not support this call" in result.stderr) == (1, True)
    result = run("node", "drain", "w1")
    assert (result.exit_code, "volume data exists only on w1" in result.stderr) == (1, True)
    assert "what-if" not in result.stderr
