"""How the stack commands print, silence and refuse findings."""

import json
import re
from functools import partial

import pytest

from swarmpy import SyncClient
from swarmpy.cli.output import findings as output
from swarmpy.cli.output.changes import reasons
from swarmpy.manifest.load import load_stack_text

DB = """
services:
  db: {image: 'db:1', volumes: ['%s:/data'], environment: {KEY: hidden-%s}}
volumes: {%s: {}}
"""
OLD, RENAMED = DB % (("old",) * 3), DB % (("new",) * 3)
IGNORED_KEY = "services: {a: &a {image: 'web:1', mac_address: '02:00:00:00:00:01'}, b: *a}\n"
ANONYMOUS = """
services:
  a: {image: "web:1", scale: 2, volumes: [/a]}
  b: {image: "web:1", scale: 2, volumes: [/b]}
"""


@pytest.fixture
def stack(run):
    return lambda text, *args: run("stack", *args, "-c", "-", "shop", stdin=text)


def revisions():
    with SyncClient.connect() as client:
        return len(client.stack_revisions("shop"))


def codes(result):
    return re.findall(r" \[(\w+)\]$", result.stderr, re.MULTILINE)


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
        ("[DataHidden]", "is a risk"),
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


@pytest.fixture
def deployed(stack):
    assert stack(OLD, "deploy").exit_code == 0


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_risk_is_refused_or_printed_once_before_the_commit(
    run, stack, deployed, monkeypatch, is_rollback
):
    command = partial(stack, RENAMED, "deploy", "-d")
    if is_rollback:
        stack(RENAMED, "deploy", "--accept", "StartsEmpty")
        command = partial(run, "stack", "rollback", "-d", "shop", "--to", "1")
    before, seen = revisions(), []
    refused = command()
    assert (refused.exit_code, revisions()) == (6, before)
    assert re.search(r"^risk: .*shop_db.* \[StartsEmpty\]$", refused.stderr, re.MULTILINE)
    monkeypatch.setattr(output, "show_finding", lambda one: seen.append((one.code, revisions())))
    assert (command("--accept=StartsEmpty:db").exit_code, revisions()) == (0, before + 1)
    assert [count for code, count in seen if code == "StartsEmpty"] == [before]


@pytest.mark.parametrize("flags", [(), ("--service", "web")])
def test_silence_covers_the_leaders_findings(run, stack, flags):
    text = "services: {web: {image: 'web:1'}}\n"
    stack(text, "deploy", "-d")
    run("service", "scale", "-d", "shop_web=2")
    strict = ("deploy", "-d", "--fail-on", "warning", *flags)
    assert stack(text, *strict).exit_code == 6
    result = stack(text + "x-swarmpy: {silence: [ScaleUndone]}", *strict)
    assert result.exit_code == 0
    assert "ScaleUndone" not in result.stderr


def test_the_sdk_logs_risks_unless_a_program_handles_them(deployed, caplog):
    loaded, found = load_stack_text(RENAMED, name="shop", deployed={}), []
    with SyncClient.connect() as client:
        client.deploy_loaded(loaded, dry_run=True, on_finding=found.append)
        assert found[0].code == "StartsEmpty"
        assert found[0].message not in caplog.text
        client.deploy_loaded(loaded, accept=["StartsEmpty"])
        assert found[0].message in caplog.text


def test_a_moved_tag_is_named_and_is_no_risk_if_the_caller_gives_its_digest(run):
    text = OLD.replace("services:", "services:\n  web: {image: 'db:1'}")
    loaded, found = load_stack_text(text, name="shop", deployed={}), []
    with SyncClient.connect() as client:
        for digit in "12":
            digests = {"db:1": "sha256:" + digit * 64}
            response = client.deploy_loaded(loaded, image_digests=digests, on_finding=found.append)
    assert [reasons(x) for x in response.changes if x.fields] == [["the tag db:1 has moved"]] * 2
    assert [one.objects for one in found if one.code == "TagMoved"] == []


def test_an_ordinary_file_is_quiet(stack):
    text = """
    version: "3"
    services:
      web: {image: "web:1", ports: ["8080:80"], depends_on: [db], restart: always}
      mail: {image: "web:1", command: [send], container_name: mailer}
      db: {image: "db:1", volumes: ["data:/data"], healthcheck: {test: ready, interval: 1s}}
    volumes: {data: {}}
    """
    assert codes(stack(text, "plan")) == ["DataUnprotected"]
    found = planned(stack, text)["findings"]
    assert {one["severity"] for one in found} == {"note"}
    assert {"ContainerNameOnlyDns", "DataUnprotected"} <= {one["code"] for one in found}
    stack(text, "deploy", "-d")
    assert planned(stack, text)["findings"] == []


def test_a_stack_can_still_refuse_the_note_about_container_names(stack):
    text = "services: {web: {image: 'web:1', container_name: site}}\n"
    assert stack(text + "x-swarmpy: {fail_on: [ContainerNameOnlyDns]}", "deploy").exit_code == 6
    assert stack(text, "deploy", "-d", "--fail-on", "warning").exit_code == 0


@pytest.mark.parametrize("command", [("plan",), ("diff",), ("deploy", "-d")])
@pytest.mark.parametrize(("flags", "lines"), [((), 1), (("--verbose",), 2)])
def test_the_leaders_notes_of_one_code_share_a_line(stack, command, flags, lines):
    result = stack(ANONYMOUS, *command, *flags)
    notes = [line for line in result.stderr.splitlines() if line.endswith("[AnonymousVolume]")]
    assert len(notes) == lines
    for part in ("shop_a", "shop_b", "use a named volume"):
        assert part in "".join(notes)


@pytest.mark.parametrize(("flags", "lines"), [((), 1), (("--verbose",), 2)])
def test_the_notes_of_a_rollback_share_a_line(run, stack, flags, lines):
    stack(ANONYMOUS, "deploy", "-d")
    stack("services: {c: {image: 'web:1'}}", "deploy", "-d", "--remove-now", "--accept=StartsEmpty")
    result = run("stack", "rollback", "-d", "shop", "--to", "1", *flags)
    assert codes(result).count("AnonymousVolume") == lines


def test_json_has_each_note_of_a_code(stack):
    found = planned(stack, ANONYMOUS)["findings"]
    objects = [one["objects"] for one in found if one["code"] == "AnonymousVolume"]
    assert objects == [["shop_a"], ["shop_b"]]
