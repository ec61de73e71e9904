"""People paste remedies, so one that can lose data says so, and one for a host says where."""

import re
import tomllib
from collections import Counter
from pathlib import Path

import pytest

from tests.tidy.messages import messages_in, source_messages

LISTED = tomllib.loads(Path(__file__).with_name("destructive_remedies.toml").read_text())
DESTRUCTIVE = re.compile(
    r"""
      stack\ restore\ (?!\S+\ --cancel)
    | volume\ restore\b.*--force
    | volume\ (rm|reattach|failover|prune)
    | (node|machine)\ rm\b
    | swarmpy\ leave | leave\ --force | swarmpy\ init\ --force-new-cluster
    | \brm\ -\w*r
    | \b(add|use|pass|with)\ (--\S+\ ([A-Z]+\ )?)?--(force|volumes|remove|no-backup)(?![\w-])
    | (stack|service)\ rm\b.*--volumes
    | --no-backup\ \w | --allow-incomplete\ --force
    """,
    re.VERBOSE,
)
"""`volume restore` without --force and `stack rm` without --volumes leave existing data alone."""

HOST_COMMAND = re.compile(
    r"""
      \b(systemctl|journalctl|modprobe|timedatectl)\ \S | sysctl\ -w | \brm\ -\w*r
    | \bdocker\ (ps|stop|pull|version|volume\ \w+|network\ ls)\b
    | swarmpy\ (doctor|start|stop|restart|leave|upgrade)\b | swarmpy\ unlock(?!-)
    """,
    re.VERBOSE,
)
PLACE = re.compile(
    r"\bthere\b|\bon (it\b|\{)|\bon (that|this|the|each|such a|a|its)( \S+)? (host|node|manager)",
    re.IGNORECASE,
)
FROM_OTHER_HOSTS = (
    *("agent/", "core/", "dataplane/", "ingress/", "kubernetes/", "manager/", "runtime/"),
    *("cli/commands/", "cli/output/", "daemon/roles/host_network", "daemon/roles/data_plane"),
)
"""The code whose messages are read on a workstation."""
NEEDS_NO_PLACE = {
    "agent/storage/leases/planned_stop.py:_fenced_note": "`swarmpy stop` prints it on that host",
    "cli/commands/cluster.py:autolock": "it is the help of a flag",
    "cli/commands/node.py:rm": "it describes what the node has done",
    "cli/commands/volume/pools.py:_on_this_host": "--local runs on that host",
    "core/container/messages.py:SIGNALED": "it names a cause",
    "core/network/ports.py:sysctl_remedy": "its callers name the host",
    "core/storage/volumes/transfers.py:removal_command": "its callers name the host",
    "daemon/roles/data_plane.py:claim_kernel": "the start of the daemon prints it",
    "dataplane/host/bridge_filter.py:load": "the daemon runs it",
    "manager/bootstrap.py:bootstrap_cluster": "`swarmpy init` prints it",
    "runtime/docker/client.py:engine_version": "`swarmpy init` and `swarmpy doctor` print it",
}


def texts_at(place):
    return [one.text for one in source_messages() if one.place == place]


def test_every_command_that_can_lose_data_is_listed():
    found = Counter(one.place for one in source_messages() if DESTRUCTIVE.search(one.text))
    listed = {place: entry.get("count", 1) for place, entry in LISTED.items()}
    assert dict(found) == listed, "see the rules in destructive_remedies.toml"


def test_each_has_a_condition_and_says_what_is_lost():
    wrong = []
    for place, entry in LISTED.items():
        is_said = "says" in entry and any(entry["says"] in text for text in texts_at(place))
        if not entry.get("when") or not (is_said or entry.get("exempt")):
            wrong.append(place)
    assert wrong == []


def test_a_stack_restore_is_printed_in_the_form_that_only_shows_its_plan():
    forced = re.compile(r"swarmpy stack restore .*--force")
    assert [one.place for one in source_messages() if forced.search(one.text)] == []


def test_a_command_that_works_only_on_a_host_says_where_to_run_it():
    remote = (one for one in source_messages() if one.place.startswith(FROM_OTHER_HOSTS))
    commands = (one for one in remote if HOST_COMMAND.search(one.text))
    assert {one.place for one in commands if not PLACE.search(one.text)} == set(NEEDS_NO_PLACE)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ('f"run swarmpy volume " f"rm {name}"', True),
        ('command("node", "rm", "--force", name)', True),
        ('Error(remedy="add --force")', True),
        ('f"swarmpy stack rm {name} --volumes"', True),
        ('"rm -rf /var/lib/swarmpy"', True),
        ('f"swarmpy stack restore {name} --cancel"', False),
        ('f"swarmpy service update --force {name}"', False),
    ],
)
def test_the_scan_finds_a_new_message(expression, expected):
    messages = messages_in("new.py", f"def remedy(name):\n    return {expression}")
    assert any(DESTRUCTIVE.search(one.text) for one in messages) == expected
