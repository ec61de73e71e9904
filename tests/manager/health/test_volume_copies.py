"""What `status`, the metrics and the plan say about backups and standby copies."""

import pytest

from swarmpy.core.findings.finding import sentence
from swarmpy.core.status.volume import volume_problems
from swarmpy.core.storage.notes import policy_notes
from swarmpy.manager.health.metrics import RestartCounter, cluster_metrics
from swarmpy.manager.health.summary import health_of
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL as CRITICAL
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING as WARNING
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO, VOLUME_STORAGE_SUBVOLUME
from tests.manager.health.states import DAY, MINUTE, NOW, changed, snapshot
from tests.manager.health.test_metrics import samples
from tests.support import builders as b

HOUR = 60 * MINUTE
MAIN = Repository(name="main", is_default=True)
NODES = [b.node("n1"), b.node("n2")]


def volume(**fields):
    row = Volume(id="v1", spec={"name": "data", "scope": VOLUME_SCOPE_PINNED}, node_ids=["n1"])
    return changed(row, **fields)


def backed_up(age, schedule="@every 1h", **status):
    """Return a volume whose last snapshot was taken on schedule, `age` ago."""
    status = {"scheduled_since_ms": NOW - age, "snapshot_at_ms": NOW - age, **status}
    return volume(spec={"backup": {"schedule": schedule}}, backup=status)


def with_standby(age=10_000, policy=None, **status):
    copy = {} if age is None else {"snapshot": {"id": "s", "taken_at_ms": NOW - age}}
    status = {"node_id": "n2", "since_ms": NOW - MINUTE, **copy, **status}
    return volume(spec={"standby": policy or {}}, standby=status, storage=VOLUME_STORAGE_SUBVOLUME)


def pool(free, **fields):
    return {"total_bytes": 100 << 20, "free_bytes": free << 20, **fields}


def problems(row):
    return health_of(snapshot(nodes=NODES, volumes=[row])).problems


CASES = {
    "a backup that is running": (backed_up(2 * HOUR - MINUTE), []),
    "a missed period": (backed_up(2 * HOUR), [("BackupOverdue", WARNING)]),
    "a frequent backup gets 10 minutes": (backed_up(10 * MINUTE, "@every 1m"), []),
    "a rare one gets 6 hours": (
        backed_up(7 * DAY + 6 * HOUR, "@every 168h"),
        [("BackupOverdue", WARNING)],
    ),
    "never backed up": (backed_up(DAY, snapshot_at_ms=0), [("BackupOverdue", WARNING)]),
    "a long pause of a volume that nothing mounts": (backed_up(HOUR, paused_s=5), []),
    "one failure": (backed_up(HOUR, error="refused"), [("BackupFailed", WARNING)]),
    "lasting failures": (backed_up(DAY, error="refused"), [("BackupFailed", CRITICAL)]),
    "a restore in progress": (changed(backed_up(DAY), restore={"id": "r"}), []),
    "a failing restore": (volume(restore={"error": "refused"}), [("RestoreFailed", CRITICAL)]),
    "a fresh copy": (with_standby(), []),
    "three late rounds": (with_standby(150_001), [("StandbyStale", WARNING)]),
    "a failed round": (with_standby(error="refused"), [("StandbyStale", WARNING)]),
    "the first round": (with_standby(None), []),
    "a slow first round": (with_standby(None, since_ms=NOW - HOUR), [("StandbyMissing", WARNING)]),
    "no suitable node": (with_standby(None, error="no node"), [("StandbyMissing", WARNING)]),
    "no fence": (
        with_standby(policy={"failover": FAILOVER_MODE_AUTO}, lease={"error": "no nft"}),
        [("FailoverUnavailable", WARNING)],
    ),
    "a diverged copy": (with_standby(diverged=[{"hostname": "n3"}]), [("DivergedCopy", WARNING)]),
    "a low pool": (with_standby(source_pool=pool(19)), [("PoolFull", WARNING)]),
    "a full standby pool": (with_standby(standby_pool=pool(4)), [("PoolFull", CRITICAL)]),
    "a pool that can grow": (
        with_standby(source_pool=pool(4, can_grow=True, host_free_bytes=1 << 30)),
        [],
    ),
}


@pytest.mark.parametrize(("row", "expected"), CASES.values(), ids=CASES)
def test_problems(row, expected):
    assert [(item.reason, item.severity) for item in problems(row)] == expected


@pytest.mark.parametrize(
    ("paused_s", "limit_s", "expected"), [(4.9, 0, []), (5, 0, ["BackupPauseLong"]), (5, 20, [])]
)
def test_half_of_the_pause_limit_is_a_problem_of_a_mounted_volume(paused_s, limit_s, expected):
    row = backed_up(HOUR, paused_s=paused_s)
    row.spec.backup.pause_limit_s = limit_s
    found = volume_problems(row, ["db"], {node.id: node for node in NODES}, NOW)
    assert [problem.reason for problem in found] == expected


def test_a_missing_volume_names_its_pool_then_its_standby_and_then_its_repository():
    row = changed(with_standby(), missing="its data was removed", backup={"repository": "far"})
    [problem] = problems(row)
    assert "repair the pool, which loses nothing; or use its standby copy from " in problem.remedy
    assert "swarmpy volume failover data; or restore a backup: " in problem.remedy
    assert "swarmpy volume restore data --repository far;" in problem.remedy


def test_the_metrics_have_the_times_of_both_copies():
    row = changed(with_standby(source_pool=pool(50)), backup={"snapshot_at_ms": NOW - HOUR})
    found = samples(cluster_metrics(snapshot(nodes=NODES, volumes=[row]), RestartCounter()))
    assert {key: value for key, value in found.items() if key[0].startswith("volume_")} == {
        ("volume_backup_timestamp_seconds", "default", "data"): (NOW - HOUR) / 1000,
        ("volume_standby_timestamp_seconds", "default", "data"): NOW / 1000 - 10,
        ("volume_pool_free_bytes", "default", "data", "source"): 50 << 20,
    }


@pytest.mark.parametrize(
    ("row", "nodes", "expected"),
    [
        (volume(), NODES, []),
        (backed_up(0), NODES, [("without backup.keep, no snapshot is ever removed", False)]),
        (with_standby(), NODES, [("you lose the writes after the last copy", False)]),
        (with_standby(), NODES[:1], [("until a second node joins", True)]),
        (changed(with_standby(), candidate_node_ids=["n2"]), NODES, [("volume rm data.v1", True)]),
        (volume(storage=VOLUME_STORAGE_SUBVOLUME), NODES, [("its tasks restart once", False)]),
        (changed(backed_up(0), binding=VOLUME_BINDING_PER_NODE), NODES, [("to pinned", True)]),
    ],
)
def test_the_plan_explains_the_settings(row, nodes, expected):
    for note, (ending, is_warning) in zip(policy_notes(row, nodes, [MAIN]), expected, strict=True):
        assert sentence(note).endswith(ending)
        assert (note.severity > FINDING_SEVERITY_NOTE) == is_warning


def test_a_failed_check_and_failed_retention_are_problems_of_the_repository():
    failed = {"error": "refused"}
    rows = [Repository(id="r1", name="a", check=failed, retention=failed), Repository(id="r2")]
    found = health_of(snapshot(nodes=NODES, repositories=rows)).problems
    assert [(item.name, item.reason, item.severity) for item in found] == [
        ("a", "RepositoryCheckFailed", CRITICAL),
        ("a", "RetentionFailed", WARNING),
    ]


def test_a_deployment_warns_if_the_repository_does_not_exist():
    [note] = policy_notes(backed_up(0), NODES, [])
    assert note.facts["cause"] == "BackupNeedsRepository"
    assert sentence(note).startswith(
        "volume data is not backed up: the swarm has no backup repository"
    )
    assert "swarmpy repository add" in sentence(note)


def test_a_plan_says_that_keep_has_no_effect_in_an_append_only_repository():
    repository = Repository(name="main", is_default=True, append_only=True)
    volume = backed_up(0)
    volume.spec.backup.keep.last = 3
    [note] = policy_notes(volume, NODES, [repository])
    assert "append-only, so backup.keep has no effect" in sentence(note)
