"""A revision records its origin, and a deployment that may be a mistake is noticed.

tests/e2e/team/test_environments.py makes the mistakes on a real swarm.
"""

import json
import os
import re
import sys
from pathlib import Path

import pytest

from swarmpy import SyncClient
from swarmpy.errors import InvalidInput, StateConflict
from swarmpy.manager.notifications.deployments import deployments
from swarmpy.manifest.load import load_stack
from tests.e2e.terminal import on_terminal
from tests.support.checkouts import clone, commit, git, repository
from tests.support.person import Person

pytestmark = pytest.mark.slow

URL = "https://git.example/team/shop.git"
SHOP = """
services:
  web:
    image: web:1
    environment: {POSTGRES_PASSWORD: "${PASSWORD-one}"}
    x-swarmpy: {ingress: {host: ["${SITE:-shop.test}"], port: 80}}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: "${PASSWORD-one}"}
    volumes: ["data:/var/lib/postgresql/data"]
volumes: {data: {}}
"""
BLOG = "{image: 'web:1', x-swarmpy: {ingress: {host: blog.test, port: 80}}}"
SWARMPY = [sys.executable, "-c", "from swarmpy.cli.main import main; main()"]


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(repository(tmp_path / "shop", URL, {"compose.yaml": SHOP}))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.delenv("CI", raising=False)
    return tmp_path / "shop"


@pytest.fixture
def deploy(run, shop):
    """Return a function that deploys, and returns the codes that were printed."""

    def deploy(*words, code=0):
        result = run("stack", "deploy", "-q", "--resolve-image", "never", *map(str, words))
        assert result.exit_code == code, (result.output, result.exception)
        return set(re.findall(r"\[(\w+)\]$", result.stderr, re.MULTILINE)) - {"DataUnprotected"}

    return deploy


@pytest.fixture
def person(monkeypatch):
    """The user answers every question with no, so that the command exits with 6."""
    return Person(monkeypatch)


def edit(old, new):
    path = Path("compose.yaml")
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def origins(run):
    rows = json.loads(run("stack", "history", "shop", "-o", "json").stdout)
    return [row.get("origin") for row in rows]


@pytest.mark.accepts("InitialPasswordChanged")
def test_the_history_and_messages_have_the_origin(run, swarm, shop, deploy, monkeypatch):
    monkeypatch.setenv("SUDO_USER", "ann")
    git(shop, "remote", "set-url", "origin", URL.replace("//", "//ann:token@"))
    head = commit(shop, {"deploy/app.yaml": SHOP, "live.env": ""})
    flags = ("-c", "deploy/app.yaml", "--env-file", "live.env", "shop")
    deploy(*flags)
    (shop / "live.env").write_text("PASSWORD=two")
    deploy(*flags)
    assert run("stack", "rollback", "shop").exit_code == 0
    first, second, rollback = origins(run)
    assert second.pop("changes")["tree"] == git(shop, "rev-parse", "HEAD^{tree}")
    assert second == {
        "repository": URL, "path": "deploy", "commit": head, "has_changes": True,
        "compose_files": ["app.yaml"], "env_files": ["../live.env"], "user": "ann", "profiles": "",
        "unread_files": [],
    }  # fmt: skip
    assert not first["has_changes"]
    assert rollback == first | {"user": ""}
    assert re.search(f"system:admin +ann +{head[:7]}-dirty", run("stack", "history").stdout)
    message = swarm.call(lambda: next(deployments(swarm.store.view)))
    assert f"git.example/team/shop/deploy at {head[:7]}" in message.problem.cause


def test_each_mistake_needs_an_answer(run, shop, deploy, person, tmp_path, monkeypatch):
    stale = clone(shop, tmp_path / "stale", URL)
    commit(shop, {"other/compose.yaml": SHOP, "laptop.env": "", "more.yaml": "services: {}"})
    fork = clone(shop, tmp_path / "wiki", URL.replace("shop", "wiki"))
    (tmp_path / "compose.yaml").write_text(SHOP)
    deploy()
    before = origins(run)
    for directory in (fork, shop / "other", tmp_path):
        assert deploy("-c", directory / "compose.yaml", "shop", code=6) == {"ProjectChanged"}
    assert deploy("-c", stale / "compose.yaml", "shop", code=6) == {"StaleCheckout"}
    assert deploy("--env-file", "laptop.env", code=6) == {"FilesChanged"}
    assert deploy("-c", "compose.yaml,more.yaml", code=6) == {"FilesChanged"}
    monkeypatch.setenv("PASSWORD", "")
    edit("image: web:1", "build: .")  # it would fail, so the question precedes the build
    assert deploy(code=6) == {"InitialPasswordChanged"}
    assert origins(run) == before


def test_a_change_of_origin_passes_fail_on_and_is_reported_once(shop, deploy):
    commit(shop, {"live.env": ""})
    deploy("--env-file", "live.env")
    git(shop, "checkout", "-q", "HEAD~")
    assert deploy("--fail-on", "warning") == {"FilesChanged", "StaleCheckout"}
    assert deploy() == set()


def test_twenty_ordinary_deployments_ask_nothing(run, deploy, person, tmp_path, monkeypatch):
    own = tmp_path / "own" / "shop"
    own.mkdir(parents=True)
    monkeypatch.chdir(own)
    Path("compose.yaml").write_text(SHOP)
    Path(".env").write_text("")

    def from_clone(name, url, *flags):
        commit(own, {"README": name})
        deploy("-c", clone(own, tmp_path / name, url, *flags) / "compose.yaml", "shop")

    deploy()  # 1: without Git
    deploy("--env-file", ".env")
    repository(own, "", {})
    deploy()
    git(own, "remote", "add", "origin", URL)
    deploy()
    edit("web:1", "web:2")
    deploy()  # 5: uncommitted
    commit(own, {})
    deploy("-c", "../shop/compose.yaml")
    from_clone("ssh", "git@git.example:team/shop")
    from_clone("shallow", "https://ci:token@git.example/team/shop/", "--depth", "1")
    from_clone("alias", "work:team/shop.git")
    git(own, "checkout", "-q", "-b", "feature")
    commit(own, {"feature": ""})
    deploy()  # 10
    git(own, "checkout", "-q", "main")
    git(own, "merge", "-q", "--no-ff", "--no-edit", "feature")
    deploy()
    git(own, "worktree", "add", "-q", "--detach", tmp_path / "tree")
    deploy("-c", tmp_path / "tree" / "compose.yaml", "shop")
    edit("web:2", "web:3")
    commit(own, {})
    deploy("--service", "web")
    assert run("stack", "rollback").exit_code == 0
    git(own, "reset", "-q", "--hard", "HEAD~")
    deploy()
    for old, new in [
        ("host: [", "host: [new.test, "),  # 15
        (', "${SITE:-shop.test}"', ""),
        ("postgres:17", "postgres:17.1"),
        ("  web:", "  front:"),
        ("services:", f"services:\n  blog: {BLOG}"),
        ("  blog:", "  # blog:"),  # 20
    ]:
        edit(old, new)
        deploy("shop")


@pytest.mark.parametrize(
    ("image", "path", "variable", "is_risk"),
    [
        ("mysql:8", "data:/var/lib/mysql", "MYSQL_ROOT_PASSWORD", True),
        ("own:1", "data:/var/lib/mysql", "MARIADB_PASSWORD", True),
        ("mongo:8", "/data/db", "MONGO_INITDB_ROOT_PASSWORD", True),
        ("mariadb:11", "data:/var/lib/mysql", "MARIADB_ROOT_PASSWORD_HASH", True),
        ("bitnami/postgresql", "data:/bitnami/postgresql", "POSTGRESQL_POSTGRES_PASSWORD", True),
        ("bitnami/mongodb", "data:/bitnami", "MONGODB_PASSWORD", True),
        ("influxdb:2", "data:/var/lib/influxdb2", "DOCKER_INFLUXDB_INIT_PASSWORD", True),
        ("rabbitmq:4", "data:/var/lib/rabbitmq", "RABBITMQ_DEFAULT_PASS", True),
        ("neo4j:5", "data:/data", "NEO4J_AUTH", True),
        ("bitnami/redis", "data:/bitnami/redis/data", "REDIS_PASSWORD", False),
        ("redis:7", "data:/data", "POSTGRES_PASSWORD", False),
        ("postgres:17", "data:/backups", "POSTGRES_PASSWORD", False),
    ],
)
def test_only_the_servers_own_password_is_a_risk(deploy, image, path, variable, is_risk):
    db = {"image": image, "volumes": [path], "environment": {variable: "first"}}
    Path("compose.yaml").write_text(json.dumps({"services": {"db": db}, "volumes": {"data": {}}}))
    deploy()
    edit("first", "second")
    assert ("InitialPasswordChanged" in deploy("-d", code=6 if is_risk else 0)) == is_risk


def test_a_password_is_followed_into_a_secret(deploy):
    deploy()
    edit(': "${PASSWORD-one}"}', "_FILE: /run/secrets/key}\n    secrets: [key]")
    edit("services:", "secrets: {key: {file: key}}\nservices:")
    Path("key").write_text("one\n")
    assert "InitialPasswordChanged" not in deploy()
    Path("key").write_text("two\n")
    assert "InitialPasswordChanged" in deploy("--fail-on", "risk", code=6)


@pytest.mark.parametrize("is_secret", [False, True])
def test_restoring_the_password_after_a_failed_deployment_is_a_risk(deploy, is_secret):
    def set_password(value):
        Path(".env").write_text(f"PASSWORD={value}")

    if is_secret:
        edit(': "${PASSWORD-one}"}', "_FILE: /run/secrets/key}\n    secrets: [key]")
        edit("services:", "secrets: {key: {environment: PASSWORD}}\nservices:")
    crash = "image: web:1\n    labels: {fake.exit_after_s: '0', fake.exit_code: '1'}"
    edit("image: web:1", "depends_on: [db]\n    image: web:1")
    set_password("one")
    deploy()
    set_password("two")
    edit("image: web:1", crash)
    deploy("--no-rollback", "--accept=InitialPasswordChanged", code=4)  # db keeps the new value
    edit(crash, "image: web:1")
    set_password("three")
    assert "InitialPasswordChanged" in deploy("--fail-on", "risk", code=6)
    set_password("one")
    assert "InitialPasswordChanged" in deploy("--fail-on", "risk", code=6)
    set_password("two")
    assert "InitialPasswordChanged" not in deploy("--fail-on", "risk")


def test_a_password_that_a_failed_deployment_has_introduced_is_still_guarded(deploy):
    password = '\n    environment: {POSTGRES_PASSWORD: "${PASSWORD-one}"}\n    volumes'
    crash = "image: web:1\n    labels: {fake.exit_after_s: '0', fake.exit_code: '1'}"
    edit("image: web:1", "depends_on: [db]\n    image: web:1")
    edit(password, "\n    volumes")
    deploy()
    edit("\n    volumes", password)
    edit("image: web:1", crash)
    deploy("--no-rollback", code=4)
    Path(".env").write_text("PASSWORD=two")
    assert "InitialPasswordChanged" in deploy("--fail-on", "risk", code=6)


def test_a_service_update_refuses_a_changed_password(run, deploy):
    deploy()
    result = run("service", "update", "-d", "--env-add", "POSTGRES_PASSWORD=two", "shop_db")
    assert (result.exit_code, "[InitialPasswordChanged]" in result.stderr) == (6, True)


def test_a_person_is_asked_before_a_stored_value_is_replaced(run, shop, person):
    def store(*words):
        return run("stack", "env", "set", "shop", *words)

    def stored():
        with SyncClient.connect() as client:
            return client.read_stack_variables("shop")

    assert store("PASSWORD=first").exit_code == 0
    assert store("PASSWORD=first", "SITE=a").exit_code == 0
    refused = store("PASSWORD=second", "OTHER=b")
    assert refused.exit_code == 6
    assert "PASSWORD" in refused.stderr
    assert "first" not in refused.output
    assert stored() == {"PASSWORD": "first", "SITE": "a"}
    assert store("PASSWORD=second", "--yes").exit_code == 0
    assert stored()["PASSWORD"] == "second"


def test_a_host_that_has_never_worked_can_be_corrected(deploy):
    edit("port: 80", "port: 80, tls: acme")
    deploy("-d")
    edit("shop.test", "store.test")
    assert "LastHostRemoved" not in deploy("-d")


def test_the_stack_keeps_its_fail_on(run, shop, deploy):
    setting = "x-swarmpy: {fail_on: [risk, StaleCheckout, NoEffect, LastHostRemoved]}"
    commit(shop, {"compose.yaml": SHOP + setting})
    deploy()
    assert "- StaleCheckout" in run("stack", "export").stdout
    git(shop, "checkout", "-q", "HEAD~")
    assert deploy("--yes", code=6) == {"StaleCheckout"}
    planned = run("stack", "plan").stderr
    assert "[StaleCheckout]" in planned
    assert "--accept StaleCheckout:shop" in planned
    with SyncClient.connect() as client:
        with pytest.raises(StateConflict, match="StaleCheckout"):
            client.deploy_stack("shop", "compose.yaml")
        deploy("--fail-on", "risk")
        edit("shop.test", "other.test")
        with pytest.raises(StateConflict, match="LastHostRemoved"):
            client.deploy(load_stack([shop / "compose.yaml"], name="shop", environment={}).spec)
    deploy("--fail-on", "none")
    rollback = run("stack", "rollback")
    assert (rollback.exit_code, "[LastHostRemoved]" in rollback.stderr) == (0, True)
    Path("compose.yaml").write_text(SHOP + "x-swarmpy: {fail_on: none}")
    edit("image: web:1", "image: web:1\n    mac_address: '02:00:00:00:00:01'")
    assert deploy(code=6) == {"NoEffect"}
    deploy("--fail-on", "none")
    deploy()


def test_other_profiles_are_other_files(shop, deploy, person, monkeypatch):
    edit("services:", "services:\n  worker: {image: 'web:1', profiles: [prod]}")
    deploy("shop", "--profile", "prod", "--profile", "eu")
    assert deploy("shop", code=6) == {"FilesChanged", "ServiceRemoved"}
    edit("port: 80", "port: 81")
    assert deploy("shop", "--service", "web") == set()
    assert deploy("shop", "--yes", code=6) == {"FilesChanged", "ServiceRemoved"}
    monkeypatch.setenv("COMPOSE_PROFILES", "eu,prod")
    assert deploy("shop") == set()


def test_a_service_name_is_not_silently_taken_for_a_new_stack(run, deploy, person):
    edit("services:", "services:\n  shop: {image: 'web:1'}\n  tool: {image: a, profiles: [x]}")
    assert deploy("shop") == set()
    for name in ("web", "tool"):
        refused = run("stack", "deploy", name)
        assert (refused.exit_code, f"--service {name}" in refused.stderr) == (6, True)
    assert run("stack", "ls", "-q").stdout.split() == ["shop"]
    assert "StackNamedLikeService" in deploy("web", "--yes")
    assert "StackNamedLikeService" not in deploy("web")


def test_accept_lets_only_the_named_findings_pass_once(run, shop, deploy, person, monkeypatch):
    edit("services:", "x-swarmpy: {fail_on: [risk, FilesChanged]}\nservices:")
    commit(shop, {"live.env": "SITE=new.test\nPASSWORD=two"})
    deploy()
    live = ("--env-file", "live.env", "--accept", "FilesChanged,LastHostRemoved")
    refused = run("stack", "deploy", *live)
    assert refused.exit_code == 6
    assert "add --accept InitialPasswordChanged:shop_db\n" in refused.stderr
    assert refused.stderr.count("keeps its password") == 1
    live += ("--accept", "InitialPasswordChanged")
    assert "would be refused" not in run("stack", "plan", *live).stderr
    assert deploy(*live) == {"FilesChanged", "LastHostRemoved", "InitialPasswordChanged"}
    deploy("--yes", code=6)
    rollback = ("stack", "rollback", "--fail-on", "risk", "--accept", "LastHostRemoved")
    assert "today's value of POSTGRES_PASSWORD" in run(*rollback).stderr
    unknown = run("stack", "deploy", "--accept", "stalechekout")
    assert (unknown.exit_code, "did you mean 'StaleCheckout'" in unknown.stderr) == (2, True)


def test_the_sdk_accepts_a_finding_and_gives_the_reason_of_a_refusal(shop, deploy):
    edit("services:", "x-swarmpy: {fail_on: LastHostRemoved}\nservices:")
    deploy()
    edit("shop.test", "new.test")
    with SyncClient.connect() as client:
        with pytest.raises(StateConflict, match="loses its last working host"):
            client.deploy_stack("shop", "compose.yaml", accept=["RouteExposed"])
        assert client.deploy_stack("shop", "compose.yaml", accept=["LastHostRemoved"]).revision == 2


@pytest.mark.parametrize("variable", ["${KEY}", "${KEY:?}"])
def test_a_wrong_context_or_project_is_reported_first(run, deploy, person, tmp_path, variable):
    deploy()
    text = f"services: {{web: {{image: 'web:1', environment: {{KEY: '{variable}'}}}}}}\n"
    wiki = repository(tmp_path / "wiki", URL.replace("shop", "wiki"), {"compose.yaml": text})
    shown = run("stack", "deploy", "-c", str(wiki / "compose.yaml"), "shop").stderr
    assert shown.count("[ProjectChanged]") == 1
    assert shown.index("[ProjectChanged]") < shown.index("KEY")
    Path("compose.yaml").write_text(text + "x-swarmpy: {context: default}")
    Path("live.yaml").write_text("x-swarmpy: {context: live}")
    shown = run("stack", "deploy", "-c", "compose.yaml,live.yaml", "shop").stderr
    assert "allows only live" in shown
    assert "KEY" not in shown


@pytest.mark.parametrize("use", ["environment: [KEY, NEW]", "env_file: .env"])
def test_local_values_do_not_silently_join_stored_ones(run, deploy, person, monkeypatch, use):
    Path("compose.yaml").write_text(f"services: {{web: {{image: 'web:1', {use}}}}}")
    Path(".env").write_text("KEY=test\nNEW=test")
    assert deploy() == set()
    run("stack", "env", "set", "KEY=test")
    assert deploy() == {"VariableNotStored"}
    edit("services:", "x-swarmpy: {fail_on: VariableNotStored}\nservices:")
    assert deploy("--yes", code=6) == {"VariableNotStored"}
    run("stack", "env", "set", "NEW=test")
    monkeypatch.setenv("KEY", "test")
    assert deploy() == set()
    monkeypatch.setenv("KEY", "other")
    assert deploy(code=6) == {"VariableOverridden"}
    deploy("--yes", "--fail-on", "warning")


@pytest.mark.parametrize("use", ["environment: [KEY, SITE]", "env_file: .env"])
def test_an_edit_of_a_stored_variable_in_the_env_file_is_reported(run, deploy, person, use):
    Path("compose.yaml").write_text(f"services: {{web: {{image: 'web:1', {use}}}}}")
    Path(".env").write_text("KEY=stored-key\nSITE=shop.test")
    run("stack", "env", "set", "--env-file", ".env")
    assert deploy() == set()
    Path(".env").write_text("KEY=edited-key\nSITE=shop.test")
    assert deploy("--fail-on", "warning") == {"LocalValueIgnored"}
    note = run("stack", "plan").stderr
    assert "KEY; " in note
    assert not any(text in note for text in ("SITE", "stored-key", "edited-key"))
    assert "LocalValueIgnored" not in deploy("--ignore-stored", "--yes")
    assert "LocalValueIgnored" not in deploy("--env-file", ".env", "--yes")
    run("stack", "env", "set", "--yes", "KEY=edited-key")
    assert "LocalValueIgnored" not in deploy("--yes")


def test_removing_a_stack_with_fail_on_needs_an_answer(run, deploy, person):
    deploy("staging")
    edit("shop.test", "live.test")
    edit("services:", "x-swarmpy: {fail_on: risk}\nservices:")
    deploy("live")
    assert run("stack", "rm", "staging", "live", "--volumes").exit_code == 6
    assert sorted(run("stack", "ls", "-q").stdout.split()) == ["live", "staging"]
    assert run("stack", "rm", "staging").exit_code == 0
    assert run("stack", "rm", "live", "--yes").exit_code == 0


@pytest.mark.parametrize("service", ["db", "web"])
def test_one_service_does_not_make_a_stale_checkout_current(shop, deploy, service):
    commit(shop, {"compose.yaml": SHOP.replace("web:1", "web:2")})
    deploy()
    git(shop, "checkout", "-q", "HEAD~")
    deploy("--service", service)
    assert deploy() == {"StaleCheckout"}


def test_invalid_settings_are_one_error(run, shop):
    for setting, text in [
        ("fail_on: StaleChekout", "did you mean 'StaleCheckout'"),
        ("fail_on: [none, risk]", "together"),
        ("fail_on: {a: b}", "fail_on"),
        ("fail_on: []", "is empty"),
        ("context: '${UNSET:-}'", "is empty"),
    ]:
        Path("compose.yaml").write_text(f"{SHOP}x-swarmpy: {{{setting}}}")
        result = run("stack", "config")
        assert (result.exit_code, result.stderr.count("error: ")) == (2, 1), result.stderr
        assert text in result.stderr


def test_commands_print_their_context_and_refuse_another(run, shop, endpoint):
    for name in ("live-ann", "test"):
        assert run("context", "create", name, "--host", endpoint.address).exit_code == 0
    Path("compose.yaml").write_text(SHOP + "x-swarmpy: {context: live-*}")
    for command in ("deploy", "restart", "rollback --to 1", "stop", "start", "rm shop"):
        refused = run("--context", "test", "stack", *command.split())
        assert (refused.exit_code, "allows only live-*" in refused.stderr) == (2, True), command
        result = run("--context", "live-ann", "stack", *command.split(), "-d")
        assert (result.exit_code, "context: live-ann\n" in result.stderr) == (0, True), command
    with SyncClient.connect() as client, pytest.raises(InvalidInput, match="context is default"):
        client.deploy_stack("shop", "compose.yaml")


def test_only_the_same_project_is_told_to_keep_its_name(shop, deploy, tmp_path):
    deploy()
    forum = repository(tmp_path / "forum", URL.replace("shop", "forum"), {"compose.yaml": SHOP})
    commit(shop, {"second/compose.yaml": SHOP})
    for other in (forum, shop / "second"):
        assert "StackMayBeRenamed" not in deploy("--dry-run", "-c", other / "compose.yaml", code=2)
    shop.rename(tmp_path / "store")
    assert "StackMayBeRenamed" in deploy("-d")


def test_a_deployment_during_the_question_voids_the_answer(run, deploy):
    deploy()
    with on_terminal([*SWARMPY, "stack", "deploy"], os.environ | {"PASSWORD": "two"}) as terminal:
        assert "keeps its password" in terminal.expect("Deploy shop anyway?")
        edit("web:1", "web:hotfix")
        deploy()
        terminal.type("y\n")
        terminal.expect("stack 'shop' has changed")
        assert terminal.process.wait(60) == 6
    assert len(origins(run)) == 2


@pytest.mark.long
@pytest.mark.timeout(400)
def test_scripts_finish_on_a_terminal_and_take_no_risk(run, deploy):
    def on_a_terminal(variables, *flags, timeout_s=60):
        argv = [*SWARMPY, "stack", "deploy", "-q", *flags]
        with on_terminal(argv, os.environ | variables | {"PASSWORD": "two"}) as terminal:
            return terminal.process.wait(timeout_s)

    deploy()
    assert on_a_terminal({"CI": "true"}) == 6
    assert on_a_terminal({}, "--yes") == 6
    assert on_a_terminal({}, timeout_s=180) == 6  # the question expires
    assert len(origins(run)) == 1
    assert on_a_terminal({}, "--accept", "InitialPasswordChanged") == 0
