"""Pools as a user meets them: conversions in `stack deploy`, room, quotas and `volume pools`."""

from dataclasses import replace

import pytest

from swarmpy.core.status.standby import standby_problems
from swarmpy.core.storage.standby.quota import is_unlimited
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUCCEEDED, Volume
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_DIRECTORY, VOLUME_STORAGE_SUBVOLUME

STANDBY = "standby: {every: 5s}"


@pytest.fixture
def deploy(run, tmp_path):
    """Return a function that deploys a service with one volume."""

    def deploy(settings, *flags, image="demo"):
        path = tmp_path / "compose.yaml"
        path.write_text(f"""
services: {{db: {{image: "{image}", volumes: ["data:/data"]}}}}
volumes: {{data: {{x-swarmpy: {{{settings}}}}}}}
""")
        return run("stack", "deploy", "-c", str(path), *flags, "shop")

    return deploy


def pools_of(swarm):
    return [host.runtime.volume_snapshots for host in swarm.simulation.hosts.values()]


def outcome(swarm):
    return max(swarm.simulation.newest_view().stack_revisions, key=lambda row: row.number).outcome


@pytest.mark.accepts("LessProtection")
def test_a_deployment_waits_for_its_conversion_in_both_directions(deploy, swarm):
    assert "converting" not in deploy("").output
    for settings, storage in ((STANDBY, VOLUME_STORAGE_SUBVOLUME), ("", VOLUME_STORAGE_DIRECTORY)):
        result = deploy(settings)
        assert (result.exit_code, "converting volume shop_data: " in result.stdout) == (0, True)
        assert swarm.only("volumes").storage == storage
        assert outcome(swarm) == REVISION_OUTCOME_SUCCEEDED


@pytest.mark.accepts("LessProtection")
def test_a_failed_conversion_fails_its_deployment_but_no_unrelated_one(deploy, swarm):
    deploy("")
    for pools in pools_of(swarm):
        pools.error = "its kernel has no btrfs"
    for _ in range(2):
        result = deploy(STANDBY)
        assert (result.exit_code != 0, "no btrfs" in result.stderr) == (True, True)
        swarm.run_for(1)
        assert outcome(swarm) == REVISION_OUTCOME_FAILED
    assert deploy(STANDBY, image="demo:2").exit_code == 0
    for pools in pools_of(swarm):
        pools.error = ""
    swarm.run_for(60)
    assert deploy("standby: {every: 6s}").exit_code == 0
    assert swarm.only("volumes").storage == VOLUME_STORAGE_SUBVOLUME


def test_a_conversion_that_cannot_finish_times_out_unless_detached(deploy, swarm):
    deploy("")
    swarm.freeze()
    assert deploy(STANDBY, "--detach").exit_code == 0
    result = deploy(STANDBY, "--timeout", "0.3")
    assert result.exit_code != 0
    assert "timed out after 0.3 s while converting volume shop_data" in result.stderr


def test_a_plan_says_that_no_node_has_room(deploy, swarm):
    assert "room" not in deploy("standby: {pool_size: 39G}", "--dry-run").output
    assert "no node has room" in deploy("standby: {pool_size: 40G}", "--dry-run").stderr
    runtime = swarm.simulation.hosts["w1"].runtime
    runtime.space = replace(runtime.space, free_bytes=11 << 30)
    assert "no second node has room" in deploy(STANDBY, "--dry-run").stderr


def test_a_quota_shows_the_pools_and_status_names_it_when_they_are_full(
    run, deploy, swarm, tmp_path
):
    deploy(STANDBY)
    quota = tmp_path / "quota.yaml"
    quota.write_text(
        "{apiVersion: v1, kind: ResourceQuota, metadata: {name: team, namespace: shop}, "
        "spec: {hard: {requests.storage: 2Gi}}}"
    )
    assert run("apply", "-f", str(quota)).exit_code == 0
    swarm.run_for(20)
    assert "requests.storage: 2Gi/2Gi" in run("kubectl", "get", "quota", "-n", "shop").stdout
    volume = swarm.only("volumes")
    assert (volume.standby.pool_limit_bytes, volume.standby.pool_quota) == (1 << 30, "team")
    assert not volume.standby.source_pool.can_grow
    volume = type(volume).FromString(volume.SerializeToString())
    volume.standby.source_pool.free_bytes = 1 << 20
    [problem] = standby_problems(volume, {}, volume.standby.snapshot.taken_at_ms)
    assert "requests.storage of quota team limits its growth" in problem.cause


def test_only_an_orphaned_pool_is_removed_and_only_on_request(run, deploy, swarm):
    deploy(STANDBY)
    swarm.run_for(20)
    swarm.simulation.hosts["w1"].runtime.volume_snapshots.ensure("gone")
    assert run("system", "prune", "--force").exit_code == 0
    lines = run("volume", "pools").stdout.splitlines()[1:]
    assert sum("no: volume shop_data uses it" in line for line in lines) == 2
    assert [line.split()[-1] for line in lines if line.startswith("gone.1")] == ["yes"]
    used = f"{swarm.only('volumes').id}.1"
    for node in ("m1", "w1"):
        result = run("volume", "pools", "--remove", used, "--node", node)
        assert (result.exit_code != 0, "is not orphaned" in result.stderr) == (True, True)
    assert run("volume", "pools", "--remove", "gone.1").exit_code == 2
    assert "has no pool" in run("volume", "pools", "--remove", "../x", "--node", "w1").stderr
    assert run("volume", "pools", "--remove", "gone.1", "--node", "w1").exit_code == 0
    assert run("volume", "pools", "--node", "w1", "-q").stdout.split() == [used]


@pytest.mark.parametrize(
    ("pool", "limit", "expected"),
    [
        ({"total_bytes": 100}, {"pool_limit_bytes": 10}, True),
        ({"total_bytes": 5, "can_grow": True}, {"pool_limit_bytes": 10}, True),
        ({"total_bytes": 5, "can_grow": True, "file_bytes": 5}, {"pool_limit_bytes": 10}, False),
        ({"total_bytes": 100}, {}, False),
        ({}, {"pool_limit_bytes": 10}, False),
    ],
    ids=["btrfs host", "stored by 0.3", "pool file", "no quota", "no pool yet"],
)
def test_only_a_pool_file_obeys_a_quota(pool, limit, expected):
    assert is_unlimited(Volume(standby={"source_pool": pool, **limit})) == expected


def test_status_notes_a_pool_that_nothing_limits(run, deploy, swarm, monkeypatch):
    # The served swarm has no daemon that could report on the local node.
    monkeypatch.setattr("swarmpy.cli.local.status._shows_local_node", lambda: False)
    deploy("standby: {every: 5s, pool_size: 1GiB}")
    swarm.run_for(20)
    assert "no quota or pool_size limits" not in run("status").stdout
    for pools in pools_of(swarm):
        pools._is_on_btrfs_host = True
    swarm.run_for(60)
    assert "note: no quota or pool_size limits volume shop_data" in run("status").stdout
