"""Settings belong to the stack: who may change them, and what a manual deployment may replace."""

import asyncio
import re

import pytest

from swarmpy.core.stack.git_source import live_commit
from swarmpy.core.stack.stored_inputs import refuse_stored, used_stored_files
from swarmpy.errors import InvalidInput, StateConflict
from swarmpy.manifest.dotenv import load_dotenv, merge_dotenv
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.load import load_stack, load_stack_text
from swarmpy.manifest.problems import Problems
from swarmpy.pb.git_pb2 import GitSource, GitSourceSpec
from swarmpy.rpc.call_warnings import handled_by
from tests.gitops.team import FOLLOW, URL, simulated
from tests.gitops.test_follow import WEB

SET = "stack follow shop"


def file(team, text, name="input"):
    (path := team.directory / name).write_text(text)
    return path


def settings(team):
    [source] = team.view.git_sources
    return source.spec, source.secrets, source.owner


def remedy(output):
    return re.findall(r"swarmpy (stack follow shop[ \w-]*)", output)[-1].strip()


@pytest.mark.slow
@simulated()
async def test_settings_outlast_a_teammates_edits_and_the_owner(team):
    team.push("Add web", WEB % "debug", prod_yaml=WEB % "$TAG", _env="TAG=development")
    for name in ("alice", "bob"):
        await team.invite(name)
    flags = "--branch release --path prod.yaml --profile a --no-build --no-pre-releases"
    await team.run(f"{FOLLOW} {flags} --env-file {file(team, 'TAG=live')}", 0, "alice")
    (spec, _, owner), tasks = settings(team), team.tasks()
    await team.run(f"{SET} {URL} --token-file {file(team, 'renewed')}", 0, "bob")
    await team.run(f"{SET} --env-file {file(team, 'OTHER=private')}", 0, "bob")
    assert settings(team)[::2] == (spec, owner)
    shown = await team.json(SET)
    assert (shown["stored_variables"], "private" in str(shown)) == (["OTHER", "TAG"], False)
    await team.run(f"{SET} {URL.replace('shop', 'payroll')}", 2, "bob")
    await team.run("user rm -n shop alice")
    refusal = await team.run(f"{SET} {URL}", 1, "bob")
    assert "permissions of" in await team.run(remedy(refusal), 0, "bob")
    kept, secrets, owner = settings(team)
    assert (kept, secrets.token, owner.name.endswith("bob")) == (spec, "renewed", True)
    assert (team.images(), team.tasks()) == (["web:live"], tasks)
    for typo in ("--unset TAG", "--env-rm TAGS"):
        await team.run(f"{SET} {typo}", 2)
    await team.run(f"{SET} --unset path --env-rm TAG")
    assert (team.images(), settings(team)[1].variables) == (["web:debug"], "OTHER=private\n")


@pytest.mark.slow
@simulated()
async def test_a_member_cannot_change_what_an_administrators_stack_reads(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    await team.invite("bob")
    assert "add --take-over" in await team.run(f"{SET} --branch b", 1, "bob")
    await team.run(f"{SET} --branch b --take-over", 0, "bob")
    await team.run(f"{SET} --take-over --env-file {(path := file(team, 'A=b'))}")
    await team.run(f"{SET} {URL} --every 30s --token-file {path}", 0, "bob")
    before = settings(team)
    assert before[2].is_administrator
    for change in (
        "--allow-build", f"{URL}2", "--branch c", "--tag v1", "--path a", "--profile a",
        "--no-build", f"--env-file {path}", "--env-rm A", f"--file a={path}", "--unset branch",
        f"--sops-key {path}", f"--host-key {path}", "--take-over", "--stop",
    ):  # fmt: skip
        refusal = await team.run(f"{SET} {change}", 1, "bob")
        assert ("administrator" in refusal or "permissions" in refusal, settings(team)) == (
            True,
            before,
        )
    await team.run(f"{SET} --stop")
    await team.run(FOLLOW, 0, "bob")
    warning = await team.run(f"{SET} --allow-build")
    assert ("build node" in warning, settings(team)[2].name.endswith("bob")) == (True, True)
    team.git.heads.clear()
    await team.run(remedy(warning))
    assert [one.build_allowed for one in team.view.git_sources] == [False]


@pytest.mark.slow
@simulated()
async def test_a_rejected_commit_stays_rejected_until_the_new_owner_approves_it(team):
    team.push("Add web", WEB % 1)
    await team.invite("alice")
    await team.run(FOLLOW, 0, "alice")
    await team.run(f"secret create s {file(team, 'of another namespace')}")
    text = "services: {web: {image: 'web:2', secrets: [s]}}\nsecrets: {s: {external: true}}"
    team.push("Need more rights", text)
    for flags in ("--now", "--every 30s", f"{URL} --take-over", "--profile a", "--now"):
        await team.run(f"{SET} {flags}", 1)
    team.push("Edit the README", README_md="text")
    refusal = await team.run(f"{SET} --now", 1)
    await team.run(remedy(refusal), 1, "alice")
    await team.sleep(60)
    assert (team.images(), settings(team)[2].is_administrator) == (["web:1"], True)
    await team.run(remedy(refusal))
    assert team.images() == ["web:2"]


@pytest.mark.slow
@simulated()
async def test_a_manual_deployment_must_supply_or_ignore_stored_variables(team):
    team.push("Add web", WEB % "$TAG")
    await team.run(f"{FOLLOW} --env-file {file(team, 'TAG=live')}")
    file(team, "TAG=development", ".env")
    deploy = f"stack deploy -c {file(team, WEB % '$TAG', 'compose.yaml')} shop"
    for flags, exit_code in (("", 2), ("--service web", 2), ("--dry-run", 1)):
        assert "variable TAG" in await team.run(f"{deploy} {flags}", exit_code)
    assert team.images() == ["web:live"]
    await team.run(f"{deploy} --env-file {file(team, 'TAG=fix')}")
    assert team.images() == ["web:fix"]
    await team.run(f"{deploy} --ignore-stored")
    assert team.images() == ["web:development"]


@pytest.mark.slow
@simulated()
async def test_the_remedies_for_missing_values_and_a_pause_work(team):
    secrets = "secrets: {a: {file: a}, b: {environment: B}}"
    team.push("Add web", "services: {web: {image: web, secrets: [a, b]}}\n" + secrets)
    flags = " ".join(re.findall("add (--.*?) to stack follow", await team.run(FOLLOW, 2)))
    flags = flags.replace("PATH", "a").replace("FILE", str(file(team, "B=b")))
    assert "succeeded" in await team.run(f"{FOLLOW} {flags}")
    await team.run(remedy(await team.run("service scale shop_web=2")))
    assert "add --resume" in await team.run(f"{SET} --profile a", 1)
    assert "succeeded" in await team.run(f"{SET} --profile a --resume")


@pytest.mark.parametrize(
    ("service", "rest", "named"),
    [
        ("hostname: $A", "", "variable A"),
        ("hostname: '${UNSET:-x}'", "", "variable UNSET"),
        ("environment: [A]", "", "variable A"),
        ("env_file: .env", "", "variable A"),
        ("env_file: refers.env", "", "variable A"),
        ("build: {context: app, args: [A]}", "", "variable A"),
        ("secrets: [s]", "secrets: {s: {environment: A}}", "variable A"),
        ("secrets: [s]", "secrets: {s: {file: conf/key}}", "file deploy/conf/key"),
        ("volumes: ['./conf:/conf:ro']", "", "file deploy/conf/key"),
        ("volumes: ['${PWD}/conf:/conf:ro']", "", "file deploy/conf/key"),
        ("env_file: [{path: ../top.env, required: false}]", "", "file top.env"),
        ("hostname: $GIVEN, command: $$A, volumes: ['./con:/c', '/:/host:ro']", "", ""),
    ],
)
@pytest.mark.parametrize("path", ["deploy", "deploy/compose.yaml"])
def test_each_use_of_a_stored_value_is_named(tmp_path, path, service, rest, named):
    text = f"services: {{web: {{image: web, {service}}}}}\n{rest}"
    files = {"compose.yaml": text, ".env": "A=a", "refers.env": "B=$A", "conf/key": "k"}
    for name, content in (files | {"app/Dockerfile": "FROM a"}).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(content)
    environment = {"GIVEN": "g", "PWD": str(tmp_path)}
    loaded = load_stack([tmp_path / "compose.yaml"], name="shop", environment=environment)
    source = GitSource(
        spec={"paths": [path]},
        stored_variables=["A", "GIVEN", "UNSET"],
        stored_files=["deploy/conf/key", "deploy/compose.yaml", "top.env"],
    )
    message = ""
    try:
        variables = loaded.implicit_variables.intersection(source.stored_variables)
        refuse_stored("shop", variables, used_stored_files(source, loaded.implicit_paths))
    except InvalidInput as error:
        message = error.message
    assert message.partition("stored ")[2] == named


def test_a_default_in_the_dashboards_editor_is_implicit():
    loaded = load_stack_text(WEB % "${A:-a}${B:-b}", name="shop", deployed={}, variables="B=1")
    assert loaded.implicit_variables == {"A"}


@pytest.mark.parametrize(
    ("old", "new", "values"),
    [
        ("A=1", "", {"A": "1"}),
        ("A=1\nB=$A\nC=${B}", "A=2 # comment", {"A": "2", "B": "2", "C": "2"}),
        ("A=1\nB=2", "C=3\nA=$B$C", {"A": "23", "B": "2", "C": "3"}),
        ('A=\'$x\n#\'\nexport B="\\""', "A\nC=", {"A": "$x\n#", "B": '"', "C": ""}),
    ],
)
def test_new_variables_are_merged_with_the_stored_ones(old, new, values):
    text, found = merge_dotenv(old, new, ()), {}
    load_dotenv(text, "env", found, {}, problems=Problems(), budget=ExpansionBudget())
    assert (found, merge_dotenv(text, new, ())) == (values, merge_dotenv(old, new, ()))


@pytest.mark.slow
@simulated()
async def test_a_receiver_can_ask_for_one_message_for_each_successful_deployment(team):
    checkout = team.git.checkout

    def with_an_author(source, commit, managers):
        commit.author = "Ada"
        return checkout(source, commit, managers)

    team.git.checkout = with_an_author
    team.push("Before the receiver", WEB % 1)
    await team.run(FOLLOW)
    messages = await team.inbox()
    await team.run("notify add ops json://ops --deployments --severity critical")
    await team.run("notify add blog json://ops --deployments -n blog")
    await team.run("notify add others json://ops --severity critical")
    await team.run("notify add alive https://ops --deployments --heartbeat", 2)
    good = team.push("Release 2", WEB % 2)
    await team.run(f"{SET} --now")
    team.push("Edit the README", README_md="text")
    await team.run(f"{SET} --now")
    await team.run("stack rollback shop")
    team.push("Break it", WEB % "crash")
    await team.sleep(90)
    first, second = re.findall("Deployed stack shop: (.*)", "".join(x.body for x in messages))
    assert (first, second[:10]) == (f"commit {good} (Release 2) by Ada", "revision 3")
    [source], revisions = team.view.git_sources, await team.client().stack_revisions("shop")
    assert live_commit(source, revisions).subject == "Before the receiver"


@simulated()
async def test_the_leader_changes_only_the_settings_that_a_request_names(team):
    team.push("Add web", WEB % "debug", prod_yaml=WEB % "live")
    await team.run(f"{FOLLOW} --branch release --path prod.yaml --profile a --detach")
    before, follow = settings(team), team.client().follow_stack
    await follow("shop", GitSourceSpec(url=URL), action="deploy")
    assert settings(team) == before
    await asyncio.gather(
        follow("shop", GitSourceSpec(tag="v*")),
        follow("shop", profiles=[]),
        follow("shop", build=False),
        follow("shop", URL, interval_s=30),
    )
    assert settings(team)[0] == GitSourceSpec(
        url=URL, tag="v*", paths=["prod.yaml"], interval_s=30, build=False, watch_images=True
    )


@simulated()
async def test_a_client_that_does_not_check_stored_values_gets_a_risk(team):
    team.push("Add web", WEB % "$TAG")
    await team.run(f"{FOLLOW} --env-file {(path := file(team, 'TAG=live'))} --file key={path}")
    loaded = load_stack_text(WEB % "fix", name="shop", deployed={})
    client, warnings = team.client(), []
    assert "StoredValuesUnused" not in str(await client.deploy_loaded(loaded, dry_run=True))
    with pytest.raises(StateConflict, match="StoredValuesUnused"):
        await client.deploy(loaded.spec)
    with handled_by(warnings.append):
        risk = (await client.deploy(loaded.spec, accept=["StoredValuesUnused"])).findings[0]
    assert (risk.code, risk.facts["names"]) == ("StoredValuesUnused", "TAG, key")
    assert risk not in (await client.deploy(loaded.spec)).findings
    await team.run(remedy(next(x for x in warnings if risk.message in x)))
    assert team.images() == ["web:live"]
