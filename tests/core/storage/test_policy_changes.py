"""What a rollback keeps of a volume's settings, and what a deployment says when they shrink."""

import pytest

from swarmpy.core.findings.finding import sentence
from swarmpy.core.storage.policy_changes import reduced_protection, with_current_protection
from swarmpy.core.storage.recovery.rewinds import record_rewind, undoing
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, ServiceSpec, StackSpec, VolumeSpec
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO

NOW_MS = 1_800_000_000_000


def backup(schedule="@hourly", **fields):
    return {"backup": {"schedule": schedule, **fields}}


def standby(**fields):
    return {"standby": {"interval_s": 30, **fields}}


def rolled_back(earlier, current):
    revision = StackSpec(
        services=[ServiceSpec(name="s_db")], volumes=[VolumeSpec(name="data", **earlier)]
    )
    stored = {"data": Volume(spec=VolumeSpec(name="data", **current))}
    spec, warnings = with_current_protection(revision, stored.get)
    return spec.volumes[0], list(map(sentence, warnings))


@pytest.mark.parametrize(
    ("earlier", "current"),
    [
        (backup(keep={"last": 1}), backup(keep={"last": 50})),
        ({}, backup() | standby()),
        (backup() | standby(), {}),
        ({"scope": VOLUME_SCOPE_NODE, "per_node": True}, backup()),
    ],
)
def test_a_rollback_keeps_the_current_settings_and_says_so(earlier, current):
    volume, [warning] = rolled_back(earlier, current)
    assert volume == VolumeSpec(name="data", **current)
    assert "keeps its current backup" in warning
    assert ("it now has no backup and no standby" in warning) == (not current)


def test_a_rollback_is_silent_if_the_settings_are_the_same():
    assert rolled_back(backup(), backup())[1] == []


def test_a_backup_command_follows_the_rollback_of_a_renamed_service():
    earlier, current = (backup(command={"args": ["dump"], "service": x}) for x in ("s_db", "s_pg"))
    assert rolled_back(earlier, current)[0].backup.command.service == "s_db"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (backup(), {}, "no longer backed up"),
        (backup(), backup(keep={"daily": 7}), "deletes the snapshots"),
        (backup(keep={"daily": 7}), backup(keep={"last": 70}), "deletes the snapshots"),
        (backup(), backup("0 * * * 1-5"), "less often"),
        (backup(), backup(command={"args": ["dump"]}), "no longer have its files"),
        (backup(), backup(repository="other"), "stay in the default repository"),
        (standby(), {}, "standby copy is deleted"),
        (standby(failover=FAILOVER_MODE_AUTO), standby(), "no longer fails over automatically"),
        (standby(), standby(interval_s=300), "up to 300 s"),
        ({}, backup(keep={"last": 1}) | standby(), ""),
        (backup(keep={"last": 1}), backup("@every 1h"), ""),
        (backup("@daily", keep={"last": 1}), backup(keep={"last": 1, "daily": 3}), ""),
        (standby(), standby(interval_s=5, failover=FAILOVER_MODE_AUTO), ""),
    ],
)
def test_only_less_protection_is_a_warning(old, new, expected):
    risk = reduced_protection(Volume(spec=old), VolumeSpec(**new), None, NOW_MS)
    text = sentence(risk) if risk else ""
    assert expected in text
    assert bool(text) == bool(expected)


def test_a_first_keep_is_a_warning_if_there_are_manual_snapshots():
    stored, new = Volume(backup={"snapshot_id": "a"}), VolumeSpec(**backup(keep={"last": 1}))
    assert "deletes the snapshots" in reduced_protection(stored, new, None, NOW_MS).message


@pytest.mark.parametrize(
    ("rewinds", "is_lost"),
    [
        ([(10, 30)], True),
        ([(25, 30)], False),
        ([(10, 15)], False),
        ([(10, 30), (35, 40)], True),  # to a backup of the restored data
        ([(10, 30), (25, 40)], False),  # the first restore is taken back
    ],
)
def test_a_write_is_lost_if_the_data_descends_from_before_it(rewinds, is_lost):
    volume = Volume()
    for to_ms, at_ms in rewinds:
        record_rewind(volume, to_ms, at_ms)
    assert (undoing(volume, 20) is not None) == is_lost
