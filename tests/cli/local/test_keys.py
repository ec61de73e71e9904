"""Keys and backups: keys are shown once, prompted for, and never passed as arguments."""

from pathlib import Path

import pytest

from swarmpy.errors import Locked, OutcomeUnknown
from swarmpy.security.backup_file import EncryptedBackup
from swarmpy.security.operator_keys import UNLOCK_KEY
from tests.cli.conftest import Run
from tests.client.served import Endpoint, ServedSwarm


def stored_key(swarm: ServedSwarm) -> str:
    return UNLOCK_KEY.format(swarm.cluster.unlock_key)


def test_the_gossip_profile_can_be_changed(run: Run, swarm: ServedSwarm) -> None:
    result = run("cluster", "update", "--gossip-profile", "wan")
    assert result.exit_code == 0, result.output
    assert 'gossip_profile: "wan"' in result.stdout
    assert swarm.cluster.spec.gossip_profile == "wan"


def test_autolock_is_turned_on_with_its_key_and_off_again(run: Run, swarm: ServedSwarm) -> None:
    on = run("cluster", "update", "--autolock")
    assert on.exit_code == 0, on.output
    assert "autolock is on" in on.stdout
    key = stored_key(swarm)
    assert UNLOCK_KEY.parse(key)
    assert key in on.stdout
    again = run("cluster", "update", "--autolock").stdout
    assert "already on" in again
    assert key in again
    assert "autolock is off" in run("cluster", "update", "--no-autolock").stdout
    assert run("cluster", "update").exit_code == 2
    assert run("cluster", "update", "--strategy", "pile").exit_code == 2
    assert 'strategy: "binpack"' in run("cluster", "update", "--strategy", "binpack").stdout
    assert "strategy: binpack" in run("cluster", "inspect").stdout
    assert f"id: {swarm.cluster.id}" in run("cluster", "inspect").stdout


def test_the_unlock_key_is_shown_and_rotated(run: Run, swarm: ServedSwarm) -> None:
    off = run("unlock-key")
    assert off.exit_code == 1
    assert "swarmpy cluster update --autolock" in off.stderr
    run("cluster", "update", "--autolock")
    old = stored_key(swarm)
    assert run("unlock-key", "-q").stdout == f"{old}\n"
    assert run("unlock-key", "-q", "--rotate").stdout == f"{stored_key(swarm)}\n"
    assert stored_key(swarm) != old
    assert stored_key(swarm) in run("unlock-key").stdout


@pytest.mark.parametrize(
    ("method", "args"),
    [
        ("RotateUnlockKey", ("unlock-key", "--rotate", "-q")),
        ("UpdateCluster", ("cluster", "update", "--autolock")),
    ],
    ids=["rotated", "turned on"],
)
def test_the_new_key_is_shown_when_the_outcome_is_unknown(
    run: Run, endpoint: Endpoint, method: str, args: tuple[str, ...]
) -> None:
    endpoint.failures[method] = [OutcomeUnknown("the leader went away")]
    result = run(*args)
    assert result.exit_code == 1
    assert "the leader went away" in result.stderr
    assert UNLOCK_KEY.parse(result.stderr.split()[-1])


def test_a_backup_is_encrypted_under_a_key_that_is_shown_once(
    run: Run, swarm: ServedSwarm, tmp_path: Path
) -> None:
    file = tmp_path / "b"
    result = run("backup", str(file))
    assert result.exit_code == 0, result.output
    key = result.stdout.split()[-1]
    assert EncryptedBackup("b", file.read_bytes()).open(key).index in range(
        1, swarm.store.index + 1
    )
    again = run("backup", str(file))
    assert again.exit_code == 6
    assert "already exists" in again.stderr
    (tmp_path / "c.new").write_text("unrelated")
    assert run("backup", str(tmp_path / "c")).exit_code == 6
    assert (tmp_path / "c.new").read_text() == "unrelated"


def test_a_backup_takes_a_passphrase_from_stdin(
    run: Run, swarm: ServedSwarm, tmp_path: Path
) -> None:
    file = tmp_path / "b"
    result = run("backup", str(file), "--passphrase", stdin="open sesame\n")
    assert result.exit_code == 0, result.output
    assert "SWMBAK" not in result.stdout
    assert EncryptedBackup("b", file.read_bytes()).open("open sesame").index in range(
        1, swarm.store.index + 1
    )


@pytest.mark.parametrize(
    ("args", "stdin", "why"),
    [
        (["backup", "{tmp}/no/such/b"], None, "is not a directory"),
        (["backup", "{tmp}/b", "--passphrase"], "short\n", "expected 8 to 1024"),
        (["backup", "{tmp}/b", "--passphrase"], "", "no backup passphrase was given"),
        (["restore", "{tmp}/b"], None, "No such file"),
        (["restore", "{tmp}"], None, "Is a directory"),
        (["restore", "/etc/passwd"], None, "not a SwarmPy backup"),
    ],
    ids=["no directory", "short", "no passphrase", "no file", "a directory", "no backup"],
)
def test_invalid_backup_and_restore_input_is_reported_and_leaves_no_files(
    run: Run, tmp_path: Path, args: list[str], stdin: str | None, why: str
) -> None:
    before = sorted(tmp_path.iterdir())
    result = run(*(word.format(tmp=tmp_path) for word in args), stdin=stdin)
    assert result.exit_code == 2
    assert why in result.stderr
    assert sorted(tmp_path.iterdir()) == before


def test_a_locked_manager_error_suggests_unlock(run: Run, endpoint: Endpoint) -> None:
    endpoint.failures["ListNodes"] = [Locked.node("manager")]
    result = run("node", "ls")
    assert result.exit_code == 1
    assert result.stderr.splitlines() == [
        "error: this manager is locked",
        "hint: swarmpy unlock",
    ]


@pytest.mark.parametrize("source", ["magic", "keyring:x"])
def test_an_invalid_key_source_changes_nothing(run: Run, tmp_path: Path, source: str) -> None:
    state_dir = tmp_path / "state"
    address = ("--advertise-addr", "127.0.0.9", "--listen-addr", "127.0.0.9")
    node = ("--state-dir", str(state_dir), "--runtime", "process", *address)
    result = run("init", *node, "--key-source", source)
    assert result.exit_code == 2
    assert "expected one of auto, systemd, keyring, file, passphrase" in result.stderr
    assert not state_dir.exists()


def test_unlock_without_a_daemon_is_an_error(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/missing.sock")
    result = run("unlock", stdin="SWMKEY-1-x\n")
    assert result.exit_code == 1
    assert "no node daemon is listening" in result.stderr


def test_a_remote_node_cannot_be_unlocked(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SWARMPY_HOST", "192.0.2.1:2378")
    result = run("unlock", stdin="SWMKEY-1-x\n")
    assert result.exit_code == 2
    assert "own host" in result.stderr


def test_force_new_cluster_requires_an_existing_node(run: Run, tmp_path: Path) -> None:
    result = run("init", "--force-new-cluster", "--state-dir", str(tmp_path / "none"))
    assert result.exit_code == 1
    assert "no node found in" in result.stderr
