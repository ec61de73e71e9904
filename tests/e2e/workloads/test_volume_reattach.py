"""Pinned and slot volumes keep their data when their host gets a new node id."""

import contextlib
import re
import subprocess

import pytest

from swarmpy import SyncClient
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_STARTING
from tests.e2e.cluster import until
from tests.e2e.local_swarm import docker, local_swarm
from tests.e2e.loopback import loopback_swarm

pytestmark = pytest.mark.timeout(300)

WAIT_S = 60
STACK = """
x-writer: &writer
  image: {image}
  stop_grace_period: 1s
  entrypoint: [sh, -c, "cd {root}/data; echo x >> starts; echo starts=$$(wc -l < starts); exec sleep 9999"]
  deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}
services:
  one: {{<<: *writer, volumes: ["pinned:/data"]}}
  row: {{<<: *writer, volumes: ["slot:/data"], x-swarmpy: {{stateful: true}}}}
volumes:
  pinned: {{x-swarmpy: {{scope: pinned}}}}
  slot: {{x-swarmpy: {{scope: slot}}}}
"""  # noqa: E501


def deploy(swarm, **values):
    file = swarm.root / "stack.yaml"
    file.write_text(STACK.format(**values))
    swarm.swarmpy(1, "stack", "deploy", "-c", str(file), "keep", timeout_s=WAIT_S)
    until_started(swarm, 1)


def until_started(swarm, times):
    """Wait until both services have found `times` starts recorded in their volumes."""

    def both_started():
        logs = (
            swarm.swarmpy(1, "service", "logs", name, code=None)
            for name in ("keep_one", "keep_row")
        )
        return all(f"starts={times}" in result.stdout for result in logs)

    until(both_started, WAIT_S, f"both services start for time {times} on the same data")


def volumes(swarm):
    rows = (row["volume"] for row in swarm.json(1, "volume", "ls"))
    return [row for row in rows if row["node_ids"]]


@contextlib.contextmanager
def engine_swarm(workers):
    created_volumes = []
    try:
        with local_swarm(workers=workers) as swarm:
            yield swarm, created_volumes
    finally:
        for row in created_volumes:
            with contextlib.suppress(subprocess.CalledProcessError):
                docker("volume", "rm", f"{row['spec']['name']}.{row['id']}")


@pytest.mark.engine
def test_volumes_are_reattached_after_a_restore_once_the_old_containers_have_stopped():
    with engine_swarm(workers=0) as (swarm, created_volumes):
        deploy(swarm, image="swarmpy/hello:1", root="", host="n1")
        created_volumes.extend(volumes(swarm))
        backup = swarm.root / "swarm.bak"
        printed = swarm.swarmpy(1, "backup", str(backup))
        key = re.search(r"SWMBAK-\S+", printed.stdout + printed.stderr).group()
        old_containers = swarm.nodes[0].containers()
        swarm.kill(1)
        swarm.dir(1).rename(swarm.dir(9))  # the state is lost, and the containers keep running
        swarm.swarmpy(1, "restore", str(backup), *swarm.flags(1), stdin=key, timeout_s=WAIT_S)
        swarm.until_all_ready()
        remedy = "swarmpy volume reattach keep_pinned NODE"
        until(lambda: remedy in swarm.run("why", "keep_one").stdout, WAIT_S, "why has the remedy")
        refused = swarm.run("volume", "reattach", "keep_pinned", "n1")
        assert "does not report holding" in refused.stderr
        assert not swarm.nodes[0].containers()
        docker("rm", "-f", *old_containers)
        until_started(swarm, 2)
        swarm.stop_supervised(1)


@pytest.mark.engine
def test_the_operator_chooses_among_nodes_that_share_an_engine():
    with engine_swarm(workers=1) as (swarm, created_volumes):
        deploy(swarm, image="swarmpy/hello:1", root="", host="n2")
        created_volumes.extend(volumes(swarm))
        swarm.stop(2)
        swarm.swarmpy(2, "leave", "--state-dir", str(swarm.dir(2)))

        def reported_by(count):
            return all(len(row["candidate_node_ids"]) == count for row in volumes(swarm))

        until(lambda: reported_by(1), WAIT_S, "n1 reports the volumes")
        swarm.join(2, "worker")
        until(lambda: reported_by(2), WAIT_S, "the new n2 reports them too")
        [old_id] = created_volumes[0]["node_ids"]

        def old_state():
            return swarm.json(1, "node", "inspect", old_id)["status"]["state"]

        until(lambda: old_state() == "down", WAIT_S, "the old n2 is down")
        assert [row["node_ids"] for row in volumes(swarm)] == [[old_id]] * 2
        assert f"n2 ({swarm.nodes[1].node_id})" in swarm.must("volume", "ls")
        for row in created_volumes:
            swarm.must("volume", "reattach", row["spec"]["name"], "n2")
        until_started(swarm, 2)


def test_process_volumes_survive_leave_and_are_reattached_while_the_old_node_is_listed():
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.join(2, "worker")
        swarm.until_ready(1, managers=1, nodes=2)
        deploy(swarm, image="process", root="$$SWARMPY_FILES", host="n2")
        swarm.stop(2)
        swarm.swarmpy(2, "leave", "--state-dir", str(swarm.dir(2)))
        assert [path.name for path in swarm.dir(2).iterdir()] == ["runtime"]
        swarm.join(2, "worker")
        until_started(swarm, 2)
        assert len(swarm.json(1, "node", "ls")) == 3


def test_volumes_of_a_forgotten_manager_are_reattached_after_force_new_cluster():
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.join(2, "manager")
        swarm.until_ready(1, managers=2, nodes=2)
        deploy(swarm, image="process", root="$$SWARMPY_FILES", host="n2")
        swarm.kill(1, 2)
        force = ("init", "--force-new-cluster", "--state-dir", str(swarm.dir(1)))
        swarm.swarmpy(1, *force, timeout_s=WAIT_S)
        swarm.swarmpy(2, "leave", "--force", "--state-dir", str(swarm.dir(2)))
        swarm.join(2, "worker")
        until_started(swarm, 2)
        swarm.stop_supervised(1)


def test_restoring_a_backup_from_before_a_move_does_not_remove_the_moved_data():
    """The backup lists the copy on n2 as obsolete, but the volume has since moved back there."""
    with loopback_swarm() as swarm:

        def volume():
            return swarm.json(1, "volume", "inspect", "keep_pinned")["volume"]

        def starts_on(number):
            paths = swarm.dir(number).glob("runtime/volumes/keep_pinned.*/starts")
            return [len(path.read_text().split()) for path in paths]

        swarm.init(1)
        swarm.join(2, "worker")
        swarm.until_ready(1, managers=1, nodes=2)
        file = swarm.root / "stack.yaml"
        stack = STACK.format(image="process", root="$$SWARMPY_FILES", host="")
        file.write_text(re.sub(r"  row:.*\n", "", stack.replace("hostname == ", "role == worker")))
        swarm.swarmpy(1, "stack", "deploy", "-c", str(file), "keep", timeout_s=WAIT_S)
        swarm.join(3, "worker")
        swarm.until_ready(1, managers=1, nodes=3)
        with SyncClient.connect(swarm.host(1)) as client:
            moves = client.follow_volume_move(client.move_volume("keep_pinned", "n3", wait=False))
            next(move for move in moves if move.phase >= MOVE_PHASE_STARTING)
            swarm.kill(2)
            list(moves)
        assert [copy["state"] for copy in volume()["copies"]] == ["obsolete"]
        backup = swarm.root / "swarm.bak"
        printed = swarm.swarmpy(1, "backup", str(backup))
        key = re.search(r"SWMBAK-\S+", printed.stdout + printed.stderr).group()
        swarm.start(2)
        until(lambda: not volume().get("copies"), WAIT_S, "n2 has removed its copy")
        swarm.swarmpy(1, "volume", "move", "keep_pinned", "n2")
        until(lambda: not volume().get("copies"), WAIT_S, "n3 has removed its copy")
        assert (starts_on(2), starts_on(3)) == ([3], [])

        swarm.kill(1)
        swarm.dir(1).rename(swarm.dir(9))
        restore = ("restore", str(backup), *swarm.flags(1))
        swarm.swarmpy(1, *restore, stdin=key, timeout_s=WAIT_S)
        swarm.until_ready(1, managers=1, nodes=3)
        until(lambda: "the copy on n2" in volume()["missing"], WAIT_S, "the volume is in doubt")
        until(lambda: volume().get("candidate_node_ids"), WAIT_S, "n2 reports the volume")
        assert (starts_on(2), starts_on(3)) == ([3], [])

        swarm.swarmpy(1, "service", "scale", "keep_one=0")
        swarm.swarmpy(1, "volume", "reattach", "keep_pinned", "n2")
        swarm.swarmpy(1, "service", "scale", "keep_one=1")
        until(lambda: starts_on(2) == [4], WAIT_S, "the task runs on the current data")
        # No copy is cleaned up while the volume is missing.
        until(lambda: not volume().get("copies"), WAIT_S, "the record of the copy is gone")
        assert starts_on(2) == [4]
        swarm.stop_supervised(1)
