"""Commands that remove data, or leave it behind, say which and where."""

import pytest

from swarmpy import SyncClient
from swarmpy.cli.machine.remove import _warn_about_quorum
from swarmpy.cli.machine.volumes import check_volumes, stuck_services
from swarmpy.errors import InUse
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Node, Service, Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN, MOUNT_TYPE_BIND, NODE_STATE_DOWN

PLAIN = {"binding": VOLUME_BINDING_BOUND}
PINNED = {"spec": {"scope": VOLUME_SCOPE_PINNED}}
PER_NODE = {}
NFS = {"spec": {"options": {"type": "nfs", "device": ":/data"}}}


def put_volume(control, kind, **fields):
    row = Volume(node_ids=[control.find("nodes", "beta").id], **kind, **fields)
    row.spec.name = "data"
    return control.put("volumes", row)


def test_volume_rm_says_where_the_data_is_removed(run, control):
    alpha = control.find("nodes", "alpha")
    alpha.status.state = NODE_STATE_DOWN
    put_volume(control, PLAIN, candidate_node_ids=[alpha.id])
    result = run("volume", "rm", "--force", "data")
    assert result.stdout == "data\n"
    assert result.stderr == "removing volume data and its data on beta, alpha (when it is back)\n"


@pytest.mark.parametrize(
    ("kind", "expected"),
    [(PLAIN, "the only copy of volume data is on beta"), (PER_NODE, "a copy of volume data stays")],
)
def test_node_rm_lists_the_volumes_of_the_node(run, control, kind, expected):
    put_volume(control, kind)
    result = run("node", "rm", "--force", "beta")
    assert (result.exit_code, result.stdout, expected in result.stderr) == (0, "beta\n", True)


@pytest.mark.parametrize(
    ("labels", "expected"),
    [({}, "move with their tasks: data"), ({"unused": ""}, "because nothing mounts them: data")],
)
def test_a_drain_does_not_ask_about_a_plain_volume(run, control, labels, expected):
    put_volume(control, PLAIN, spec={"labels": labels})
    result = run("node", "drain", "beta")
    assert (result.exit_code, expected in result.stderr) == (0, True)
    assert control.find("nodes", "beta").spec.availability == AVAILABILITY_DRAIN


def test_a_drain_and_machine_rm_name_the_bind_directories_of_the_node(run, control):
    node_id = control.find("nodes", "beta").id
    mount = {"type": MOUNT_TYPE_BIND, "source": "/srv/data", "node_ids": [node_id]}
    task = {"containers": [{"mounts": [mount]}]}
    service = control.put("services", Service(spec={"name": "db", "task": task}))
    control.put("tasks", Task(spec=task, service_id=service.id, node_id=node_id))
    result = run("node", "drain", "beta")
    assert (result.exit_code, "/srv/data exists only on beta" in result.stderr) == (0, True)
    with SyncClient.connect() as client:
        check_volumes(client, client.node("alpha"), force=False, will_move=True)
        with pytest.raises(InUse, match="would leave the swarm: /srv/data"):
            check_volumes(client, client.node("beta"), force=False, will_move=True)


@pytest.mark.usefixtures("run")
@pytest.mark.parametrize(
    ("kind", "hint"),
    [(PLAIN, ""), (NFS, ""), (PINNED, "drain --move-volumes"), (PER_NODE, "volume backup")],
)
def test_machine_rm_gives_a_hint_that_helps_with_the_volume(control, kind, hint):
    put_volume(control, kind)
    with SyncClient.connect() as client:
        try:
            check_volumes(client, client.node("beta"), force=False, will_move=True)
        except InUse as error:
            remedy = error.remedy
        else:
            remedy = ""
    assert (hint in remedy, bool(remedy)) == (True, bool(hint))


@pytest.mark.usefixtures("run")
def test_machine_rm_stops_when_a_volume_cannot_move(control):
    put_volume(control, PLAIN)
    control.put("services", Service(spec={"name": "db"}, volume_error="no other node"))
    with SyncClient.connect() as client:
        with pytest.raises(InUse, match="db: no other node"):
            stuck_services(client, client.node("beta"), force=False)
        assert stuck_services(client, client.node("beta"), force=True) == {"db"}


@pytest.mark.usefixtures("run")
@pytest.mark.parametrize(("managers", "warns"), [(3, True), (4, False)])
def test_machine_rm_warns_when_two_managers_remain(control, capsys, managers, warns):
    for row in list(control.rows["nodes"].values()):
        row.ClearField("manager")
    nodes = [control.put("nodes", Node(manager={})) for _ in range(managers)]
    with SyncClient.connect() as client:
        _warn_about_quorum(client, nodes[0])
    assert ("two managers remain" in capsys.readouterr().err) == warns
