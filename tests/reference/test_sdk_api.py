"""The SDK's reference is current, and its guide has a call for each `swarmpy stack` command."""

import inspect
import re

import pytest
import typer

from swarmpy import Client, SyncClient
from swarmpy.cli.commands import stack
from swarmpy.pb.git_pb2 import GitSecrets
from tests.reference.sdk_api import PAGE, page

GUIDE = PAGE.with_name("sdk.md").read_text()
ROWS = re.findall(r"^\| `stack ([\w-]+)[^|]*\| `(\w+)(\(.*?\))`", GUIDE, re.MULTILINE)
GROUP = typer.main.get_group(stack.app)
COMMANDS = {name: GROUP.get_command(None, name) for name in GROUP.list_commands(None)}
OFFLINE = {"config", "schema"}
TERMINAL_FLAGS = {
    "detach", "timeout", "quiet", "output", "filter", "no_trunc", "verbose", "show_values",
    "timestamps", "raw", "no_resolve", "until", "no_task_ids", "details", "yes",
}  # fmt: skip
DOCKER_FLAGS = {"prune", "with_registry_auth"}
ARGUMENTS = {
    "no_build": "build", "to": "revision", "since": "since_ms", "every": "interval_s",
    "pre_releases": "skip_pre_releases", "env_rm": "unset_variables", "env_files": "variables",
    "token_file": "token", "host_key": "host_keys", "unset": "secrets", "at": "not_after_ms",
    **dict.fromkeys(("now", "pause", "resume", "stop", "rebuild"), "action"),
}  # fmt: skip


def test_the_page_is_up_to_date():
    assert PAGE.read_text() == page(), "run: python -m tests.reference.sdk_api"


def test_the_page_lists_the_fields_of_nested_types():
    text = page()
    sections = dict(re.findall(r"### Type `(.+)`\n\n(.+)", text))
    assert "`remedy`" in sections["HealthProblem"]
    assert "`COMMIT_STATE_HELD` (2)" in sections["CommitState"]
    assert set(re.findall(r"\[([\w.]+)\]\(#type-", text)) <= sections.keys()


def test_the_guide_has_a_call_for_each_command():
    assert {command for command, _, _ in ROWS} == COMMANDS.keys() - OFFLINE
    for _, name, arguments in ROWS:
        keywords = dict.fromkeys(re.findall(r"(\w+)=", arguments))
        for client in (Client, SyncClient):
            inspect.signature(getattr(client, name)).bind_partial(**keywords)


@pytest.mark.parametrize("command", sorted(COMMANDS.keys() - OFFLINE))
def test_each_flag_is_an_argument_of_the_call(command):
    name = next(name for one, name, _ in ROWS if one == command)
    known = {*inspect.signature(getattr(Client, name)).parameters, *TERMINAL_FLAGS, *DOCKER_FLAGS}
    if "secrets" in known:
        known.update(GitSecrets.DESCRIPTOR.fields_by_name)
    options = [one for one in COMMANDS[command].params if one.param_type_name == "option"]
    other_calls = re.findall(rf"\| `stack {command} (--[\w-]+)` \| `(?!{name}\()", GUIDE)
    flags = {one.name for one in options if one.opts[0] not in other_calls}
    assert {flag for flag in flags - known if ARGUMENTS.get(flag) not in known} == set()
