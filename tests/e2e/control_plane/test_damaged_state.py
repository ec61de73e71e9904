"""Damages the files of real nodes, and follows the remedies that `status` prints."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import suppress

import pytest

from swarmpy.client.transport.local import LocalClient
from swarmpy.errors import SwarmPyError
from tests.e2e.cluster import until
from tests.support.damage import DAMAGES

WRITER = """
services:
  db:
    image: process
    entrypoint: [sh, -c, "echo started >> $$SWARMPY_FILES/data/starts; exec sleep 3600"]
    volumes: ["data:/data"]
volumes: {data: {}}
"""


def local(swarm, number, *args, **options):
    return swarm.swarmpy(number, *args, "--state-dir", str(swarm.dir(number)), **options)


def conditions(swarm, number=1):
    result = local(swarm, number, "status", "--format", "json", code=None)
    assert result.stdout, result.stderr
    return {item["reason"]: item for item in json.loads(result.stdout)["node"]["conditions"]}


def boot(swarm, number=1):
    """Start the daemon as an init system does, and return whether the node gets ready."""
    swarm._run(number, [sys.executable, "-m", "swarmpy.daemon", str(swarm.dir(number))])
    client = LocalClient(swarm.dir(number) / "swarmpy.sock")

    def has_settled():
        assert swarm._nodes[number].poll() is None, swarm.log_tail(number, 60)
        with suppress(SwarmPyError):
            status = client.status()
            return status.ready or any(item.needs_operator for item in status.conditions)

    until(has_settled, 90, "the node is ready or needs an operator")
    return client.status().ready


def commands_in(condition):
    found = re.findall(r"swarmpy (.+?)(?=[,;]| and | here|$)", condition["remedy"])
    return list(map(shlex.split, found))


def follow(swarm, reason, **options):
    [command] = commands_in(conditions(swarm)[reason])
    return swarm.swarmpy(1, *command, **options)


def deploy_writer(swarm, name):
    (file := swarm.root / "writer.yaml").write_text(WRITER)
    swarm.swarmpy(1, "stack", "deploy", "-c", str(file), name)


def starts(swarm, name, node="n*"):
    [file] = swarm.root.glob(f"{node}/runtime/volumes/{name}*/**/starts")
    return len(file.read_text().splitlines())


def damage_log(swarm, number=1):
    DAMAGES["four bytes"](min(swarm.dir(number).glob("raft/log/log-*")))


def files_by_kind(state_dir):
    """Return the newest file of each name, ignoring ids and numbers. Volumes are the user's."""
    regular = (x for x in state_dir.rglob("*") if x.is_file() and not x.is_symlink())
    files = sorted(regular, key=os.path.getmtime)
    kinds = {re.sub(r"[a-z0-9]{16,}|\d+", "*", str(x.relative_to(state_dir))): x for x in files}
    return {k: x for k, x in kinds.items() if not k.startswith(("runtime/volumes", "raft.damaged"))}


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("damage", DAMAGES)
def test_each_file_is_rebuilt_or_named_with_a_remedy_that_works(swarm, damage):
    swarm.init(1)
    deploy_writer(swarm, "shop")
    swarm.stop(1)
    done, named = set(), set()
    while remaining := sorted((files := files_by_kind(swarm.dir(1))).keys() - done):
        done.add(kind := remaining[0])
        print(kind)
        DAMAGES[damage](files[kind])
        if not boot(swarm):
            named.add(kind)
            [(reason, condition)] = conditions(swarm).items()
            assert str(files[kind].parent) in condition["message"]
            follow(swarm, reason)
        until(lambda: swarm.swarmpy(1, "status", code=None).returncode == 0, 60, "status is quiet")
        assert starts(swarm, "shop") == 1
        assert swarm.stop(1) == 0, swarm.log_tail(1, 60)
    assert named == {"raft/log/log-*", "raft/snapshots/snapshot-*"}
    assert {"node.pem", "state-backup", "agent/tasks/*.task"} < done


def test_the_backup_has_the_last_revocation_and_is_protected_by_autolock(swarm):
    swarm.init(1, "--autolock")
    key = swarm.swarmpy(1, "unlock-key", "-q").stdout
    swarm.join(2, "worker")
    swarm.until_ready(1, managers=1, nodes=2)
    swarm.deploy(1, "canary")
    backup = swarm.dir(1) / "state-backup"
    assert "intact" in swarm.swarmpy(1, "restore", str(backup), stdin=key, code=1).stderr
    assert "must stay off" in swarm.swarmpy(1, "node", "rm", "--force", "n2").stderr
    swarm.swarmpy(1, "node", "ls")
    swarm.kill(1)
    assert b"canary" not in backup.read_bytes()
    shutil.rmtree(swarm.dir(1) / "raft")
    assert not boot(swarm)
    swarm.swarmpy(1, "unlock", stdin=key)
    until(lambda: "ManagerStateDamaged" in conditions(swarm), 30, "the log is missed")
    assert follow(swarm, "ManagerStateDamaged", code=None).returncode
    follow(swarm, "ManagerStateDamaged", stdin=key)
    assert len(swarm.json(1, "node", "ls")) == 1


def test_an_outdated_backup_loses_no_data_and_starts_no_task_on_an_old_copy(swarm):
    swarm.init(1)
    deploy_writer(swarm, "moved")
    swarm.join(2, "worker")
    swarm.until_ready(1, managers=1, nodes=2)
    swarm.stop(1)
    old = (backup := swarm.dir(1) / "state-backup").read_bytes()
    assert boot(swarm)
    swarm.swarmpy(1, "service", "scale", "moved_db=1")
    deploy_writer(swarm, "later")
    swarm.swarmpy(1, "volume", "move", "moved_data", "n2")
    swarm.stop(1)
    backup.write_bytes(old)
    damage_log(swarm)
    assert "swarmpy restore" in local(swarm, 1, "init", "--force-new-cluster", code=1).stderr
    assert not boot(swarm)
    assert "are lost" in follow(swarm, "ManagerStateDamaged").stderr
    choice = "the copy on n2 is probably the current one"
    until(lambda: choice in swarm.swarmpy(1, "status", code=None).stdout, 90, "a choice")
    assert not swarm.task_pids(1)
    swarm.swarmpy(1, "volume", "reattach", "moved_data", "n2")
    deploy_writer(swarm, "later")
    # n1 still has the old copy if it stopped before it had removed it.
    until(lambda: (starts(swarm, "moved", "n2"), starts(swarm, "later")) == (3, 2), 60, "all data")


@pytest.mark.parametrize("managers", [2, 3])
def test_one_of_several_managers_gets_its_state_from_the_others(swarm, managers):
    swarm.init(1)
    for number in range(2, managers + 1):
        swarm.join(number, "manager")
        swarm.until_ready(1, managers=number, nodes=number)
    swarm.deploy(1, "canary", replicas=managers)
    assert not list(swarm.root.glob("n*/state-backup"))
    swarm.stop(2)
    damage_log(swarm, 2)
    assert not boot(swarm, 2)
    commands = commands_in(conditions(swarm, 2)["ManagerStateDamaged"])
    if managers == 3:
        swarm.swarmpy(1, *commands[0])
        until(lambda: not conditions(swarm, 2), 60, "it is a worker")
        swarm.swarmpy(1, *commands[1])
    else:
        assert "must stay off" in local(swarm, 1, *commands[0]).stderr
        swarm.swarmpy(2, *commands[1])
        swarm.stop(2)
        swarm.join(2, "manager")
    swarm.until_ready(2, managers=managers, nodes=managers)


def test_without_its_backup_an_only_manager_starts_a_new_swarm_on_its_data(swarm):
    swarm.init(1)
    deploy_writer(swarm, "shop")
    swarm.stop(1)
    damage_log(swarm)
    DAMAGES["truncated"](backup := swarm.dir(1) / "state-backup")
    assert not boot(swarm)
    assert "damaged" in swarm.swarmpy(1, "restore", str(backup), code=2).stderr
    swarm.swarmpy(1, *commands_in(conditions(swarm)["ManagerStateDamaged"])[0])
    swarm.stop(1)
    swarm.init(1)
    deploy_writer(swarm, "shop")
    assert starts(swarm, "shop") == 2


def test_status_names_what_keeps_a_daemon_from_starting(swarm):
    swarm.init(1)
    swarm.stop(1)
    for name in ("node.json", "node.pem"):
        DAMAGES["garbage"](swarm.dir(1) / name)
        assert name in conditions(swarm)["DamagedFile"]["message"]
        follow(swarm, "DamagedFile")
        local(swarm, 1, "stop")
    [key] = (swarm.root / "keys").iterdir()
    key.chmod(0o644)
    local(swarm, 1, "start", code=5)
    assert f"chmod 600 {key}" in conditions(swarm)["Stopped"]["remedy"]
    key.chmod(0o600)
    follow(swarm, "Stopped")
    local(swarm, 1, "stop")
    assert "chmod" not in conditions(swarm)["Stopped"]["remedy"]


@pytest.mark.system
def test_a_daemon_starts_and_stops_on_a_full_disk_and_continues_when_it_has_room(swarm):
    swarm.dir(1).mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20g", "disk", swarm.dir(1)], check=True)
    try:
        swarm.init(1)
        deploy_writer(swarm, "shop")
        swarm.stop(1)
        subprocess.run(["mount", "-o", "remount,size=16m", swarm.dir(1)], check=True)
        newest = max(swarm.dir(1).glob("raft/log/log-*"))  # a start would free its preallocated end
        subprocess.run(["fallocate", "--dig-holes", newest], check=True)
        for command in ("start", "restart"):
            with suppress(OSError), (swarm.dir(1) / "filler").open("ab") as filler:
                filler.write(bytes(16 << 20))
            assert "DiskFull" in conditions(swarm)
            assert "is full" in local(swarm, 1, command, code=1).stderr
            assert "Stopped" not in conditions(swarm)
        (swarm.dir(1) / "filler").unlink()
        until(lambda: not conditions(swarm), 60, "the node is ready")
        swarm.swarmpy(1, "network", "create", "other")
        assert starts(swarm, "shop") == 1
    finally:
        local(swarm, 1, "leave", "--force", code=None)
        subprocess.run(["umount", "--lazy", swarm.dir(1)], check=True)
