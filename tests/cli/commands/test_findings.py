"""How the stack commands print, silence and refuse findings."""

import json

import pytest

from swarmpy import SyncClient

DB = """
services:
  db: {image: 'db:1', volumes: ['%s:/data'], environment: {KEY: hidden-%s}}
volumes: {%s: {}}
"""
OLD, RENAMED = DB % (("old",) * 3), DB % (("new",) * 3)
IGNORED_KEY = "services: {a: &a {image: 'web:1', mac_address: '02:00:00:00:00:01'}, b: *a}\n"


@pytest.fixture
def stack(run):
    return lambda text, *args: run("stack", *args, "-c", "-", "shop", stdin=text)


def revisions():
    with SyncClient.connect() as client:
        return len(client.stack_revisions("shop"))


def planned(stack, text, *args):
    return json.loads(stack(text, "plan", "-o", "json", *args).stdout)


def test_equal_findings_are_one_line_with_their_code(stack):
    [line] = stack(IGNORED_KEY, "plan").stderr.splitlines()
    assert line.startswith("warning: stdin:1:")
    assert line.endswith(" [NoEffect]")
    [found] = planned(stack, IGNORED_KEY)["findings"]
    assert (found["code"], found["severity"]) == ("NoEffect", "warning")
    assert found["objects"] == ["services.a.mac_address", "services.b.mac_address"]


@pytest.mark.parametrize(("level", "code"), [("warning", 6), ("risk", 0), ("note", 2), ("", 2)])
def test_fail_on_applies_to_the_loaders_findings(run, stack, level, code):
    assert stack(IGNORED_KEY, "deploy", "-d", "--fail-on", level).exit_code == code
    assert ("shop_a" in run("service", "ls").stdout) == (code == 0)


def test_a_silenced_warning_is_neither_printed_nor_refused(run, stack):
    text = IGNORED_KEY + "x-swarmpy: {silence: [NoEffect]}"
    result = stack(text, "deploy", "-d", "--fail-on", "warning")
    assert (result.exit_code, result.stderr) == (0, ""), result.exception
    assert "silence:\n  - NoEffect" in run("stack", "export", "shop").stdout


@pytest.mark.parametrize(
    ("value", "error"),
    [
        ("[NoEfect]", "did you mean 'NoEffect'"),
        ("[DeletedAtOnce]", "is a risk"),
        ("NoEffect", "expected a list"),
        ("[{a: b}]", "silence[0]"),
    ],
)
def test_only_known_warnings_and_notes_can_be_silenced(stack, value, error):
    result = stack(f"{IGNORED_KEY}x-swarmpy: {{silence: {value}}}", "config")
    assert result.exit_code == 2
    assert error in result.stderr


def test_an_unchanged_deployment_repeats_no_note(stack):
    text = "services: {web: {image: 'web:1', privileged: true}}"
    assert "[Privileged]" in stack(text, "deploy", "-d").stderr
    assert not stack(text, "deploy", "-d").stderr


def test_a_change_has_reasons_but_no_values(stack):
    stack(OLD, "deploy", "-d")
    text = OLD.replace("hidden-old", "hidden-new")
    [change] = planned(stack, text)["changes"]
    assert change["reasons"] == ["environment changed"]
    assert "hidden-new" not in str(change)
    assert "hidden-new" in str(planned(stack, text, "--show-values"))
    assert stack(text, "plan", "-o", "json").exit_code == 2
    assert "shop_db: environment changed" in stack(text, "deploy", "-d").stderr
    assert stack(text, "plan", "-o", "json").exit_code == 0
