"""`swarmpy volume move`, `volume failover` and `node drain --move-volumes`."""

import re

import pytest

from swarmpy.core.model.events import format_utc_time
from swarmpy.errors import TaskRefused
from swarmpy.pb import volume_move_pb2 as pb
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.standby_pb2 import DivergedCopy, StandbyStatus
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN


@pytest.fixture
def start_db(run, swarm):
    """Return a function that runs a service on w1, with 2 MB in its pinned volume."""

    def start(*volume_flags):
        run("node", "update", "m1", "--availability", "pause")
        created = run("volume", "create", "data", "--scope", "pinned", *volume_flags)
        assert created.exit_code == 0, created.output
        run("service", "create", "-d", "--name", "db", "--mount", "data:/data", "demo")
        files = swarm.simulation.hosts["w1"].runtime.volume_data.files(swarm.only("volumes").id)
        files["file"] = bytes(2_000_000)
        run("node", "update", "m1", "--availability", "active")
        swarm.run_for(30)

    return start


def put_volume(swarm, **fields):
    swarm.freeze()
    spec = VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED)
    return swarm.put("volumes", Volume(spec=spec, node_ids=["w1"], **fields))


@pytest.mark.parametrize("argv", [["data"], ["data", "m1", "--cancel"]])
def test_it_needs_either_a_node_or_cancel(run, argv):
    result = run("volume", "move", *argv)
    assert (result.exit_code, "either NODE or --cancel" in result.stderr) == (2, True)


def test_the_result_has_the_size_and_the_downtime(run, swarm, start_db):
    start_db()
    result = run("volume", "move", "data", "m1")
    assert result.stderr.startswith("data: copying from w1 to m1\n")
    move = swarm.only("volumes").move
    stopped_s = (move.switched_at_ms - move.stopped_at_ms) / 1000
    assert result.stdout == f"data: moved to m1 (2MB, tasks stopped for {stopped_s:.1f}s)\n"
    swarm.run_for(30)
    back = run("volume", "move", "--quiet", "data", "w1")
    assert (back.exit_code, back.stderr) == (0, "")


def test_a_detached_move_is_listed_and_can_be_cancelled(run, swarm, start_db):
    start_db()
    swarm.freeze()
    assert run("volume", "move", "--detach", "data", "m1").stdout == "data: moving to m1\n"
    assert "w1 (moving to m1)" in run("volume", "ls").stdout
    assert run("volume", "move", "--cancel", "data").exit_code == 0
    assert swarm.only("volumes").move.phase == pb.MOVE_PHASE_CANCELLED


def test_a_failover_states_what_is_lost(run, swarm, start_db):
    start_db("--standby", "{every: 10s}")
    swarm.call(swarm.simulation.crash, "w1")
    swarm.run_for(30)
    taken = format_utc_time(swarm.only("volumes").standby.snapshot.taken_at_ms)
    result = run("volume", "failover", "--force", "data")
    assert re.search(r"the copy on m1 is \d+s old", result.stderr)
    assert "w1 must stay off" in result.stderr
    assert result.stdout == (
        f"data: failed over to m1 (what was written after {taken} stays on w1)\n"
    )


@pytest.mark.parametrize("is_down", [True, False])
def test_taking_a_volume_from_an_unreachable_host_says_that_it_must_stay_off(
    run, swarm, start_db, is_down
):
    start_db()
    if is_down:
        swarm.call(swarm.simulation.crash, "w1")
        swarm.run_for(30)
    assert ("w1 must stay off" in run("volume", "rm", "--force", "data").stderr) == is_down


def test_a_planned_failover_says_that_nothing_was_lost(run, start_db):
    start_db("--standby", "{every: 10s}")
    result = run("volume", "failover", "--quiet", "data")
    assert result.stdout.startswith("data: failed over to m1 (nothing was lost, tasks stopped")


def test_a_kept_copy_is_listed(run, swarm):
    copy = pb.VolumeCopy(node_id="m1", state=pb.COPY_STATE_KEPT, has_volume=True)
    put_volume(swarm, copies=[copy])
    assert "m1 (previous copy)" in run("volume", "ls").stdout


def test_a_failed_move_sets_the_exit_code_and_prevents_the_drain(run, swarm, start_db):
    start_db()
    runtime = swarm.simulation.hosts["m1"].runtime

    def refuse(_task):
        raise TaskRefused("db fails there")

    runtime.on_start = refuse
    result = run("node", "drain", "--move-volumes", "w1")
    assert result.exit_code == 4, result.output
    move = swarm.only("volumes").move
    assert "db fails there" in move.error
    assert f"{move.error}\nerror: no node was drained\nhint: {move.remedy}" in result.stderr
    assert swarm.find("nodes", "w1").spec.availability != AVAILABILITY_DRAIN


def test_a_drain_asks_before_it_leaves_a_volume_with_external_storage(run, endpoint, start_db):
    start_db("--opt", "device=/dev/sdb", "--opt", "type=ext4")
    result = run("node", "drain", "--move-volumes", "w1")
    assert (result.exit_code, "volume data exists only on w1" in result.stderr) == (1, True)
    assert run("node", "drain", "--move-volumes", "--force", "w1").exit_code == 0
    assert "MoveVolume" not in endpoint.calls


def test_pruning_names_each_diverged_copy_and_when_it_goes(run, swarm):
    copies = [
        DivergedCopy(node_id="m1", hostname="m1"),
        DivergedCopy(node_id="away", hostname="gamma"),
    ]
    put_volume(swarm, standby=StandbyStatus(diverged=copies))
    assert run("volume", "prune-diverged", "data").stdout.splitlines() == [
        "data: removing the diverged copy on m1",
        "data: removing the diverged copy on gamma when that node returns",
    ]
