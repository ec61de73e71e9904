"""`swarmpy volume ls --size`."""

import json

import pytest

from swarmpy.pb.types_pb2 import NODE_STATE_DOWN


@pytest.fixture
def holders(run, swarm):
    """Volume "everywhere" has 2 kB on each node, and "single" 9 MB on one. Return the nodes."""
    run("volume", "create", "everywhere", "--scope", "node")
    run("volume", "create", "single")
    run("service", "create", "--name=a", "--mode=global", "--mount", "everywhere:/data", "demo")
    run("service", "create", "--name=b", "--mount", "single:/data", "demo")
    for name, size_bytes in (("everywhere", 2000), ("single", 9_000_000)):
        volume = swarm.find("volumes", name)
        for node_id in volume.node_ids:
            data = swarm.simulation.hosts[node_id].runtime.volume_data
            data.files(volume.id)["file"] = bytes(size_bytes)
    return list(swarm.find("volumes", "everywhere").node_ids)


def sizes(run, *flags):
    listed = json.loads(run("volume", "ls", "--format", "json", *flags).stdout)
    return {one["volume"]["spec"]["name"]: one.get("sizes", []) for one in listed}


def test_each_copy_is_measured_on_request_and_the_largest_volume_comes_first(run, holders):
    assert len(holders) > 1
    assert sizes(run) == {"everywhere": [], "single": []}
    result = run("volume", "ls", "--size")
    single, everywhere = result.stdout.splitlines()[1:]
    assert (single.split()[-1], result.stderr) == ("9MB", "")
    assert everywhere.split()[-1] == f"{2 * len(holders)}kB"
    assert all(f"{node} 2kB" in everywhere for node in holders)
    [copy] = sizes(run, "--size", "--node", holders[0])["everywhere"]
    assert copy["hostname"] == holders[0]


def test_a_node_that_is_down_is_named(run, swarm, holders):
    worker = max(holders)
    swarm.call(swarm.simulation.crash, worker)
    swarm.run_for(60)
    assert swarm.find("nodes", worker).status.state == NODE_STATE_DOWN
    result = run("volume", "ls", "--size", "--filter", "name=everywhere")
    assert result.stdout.split()[-1] == f">{2 * len(holders) - 2}kB"
    assert f"on {worker} is incomplete: the node is down" in result.stderr


def test_the_data_of_a_driver_is_not_measured(run):
    run("volume", "create", "remote", "--driver", "rclone")
    result = run("volume", "ls", "--size")
    assert (result.stdout.split()[-1], "volume driver" in result.stderr) == ("unknown", True)


def test_only_a_volume_with_a_copy_on_each_node_is_listed_with_the_scope_node(run):
    run("volume", "create", "data")
    run("volume", "create", "cache", "--scope", "node")
    listed = run("volume", "ls", "--format", "{{.Name}}={{.Scope}}").stdout.split()
    assert {"data=plain", "cache=node"} <= set(listed)
