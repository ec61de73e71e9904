"""Which commands ask a person. Every command is in one of the tables."""

import json
import shlex
from pathlib import Path

import pytest
import typer.main

from swarmpy import SyncClient
from swarmpy.cli.main import app
from swarmpy.client.deploy.stored_inputs import stored_values
from swarmpy.client.transport.preview import effects_request
from swarmpy.core.findings.effects import from_effects
from swarmpy.pb.control_pb2 import RemoveStackRequest
from swarmpy.pb.standby_pb2 import DivergedCopy
from tests.cli.guarded_commands import ASKS, ASKS_ABOUT_RISKS, ASKS_ELSEWHERE, NEVER_ASKS
from tests.support.person import Person

pytestmark = pytest.mark.slow

SHOP = """
services:
  web: {image: web:1, environment: {P: "${PASSWORD}"}, deploy: {replicas: "${COPIES:-1}"}}
  db: {image: postgres:17, volumes: ["data:/data"]}
  report: {image: web:1, x-cron: "0 0 1 1 *"}
volumes: {data: {}}
"""
GUARD = "x-swarmpy: {fail_on: [StaleCheckout]}\n"


@pytest.fixture
def person(monkeypatch):
    return Person(monkeypatch)


@pytest.fixture
def shell(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))

    def shell(line, code=0):
        result = run(*shlex.split(line), stdin="content")
        assert result.exit_code == code, (line, result.output, result.exception)
        return result

    return shell


def deploy(shell, text, name="shop"):
    Path(f"{name}.yaml").write_text(text)
    shell(f"stack env set {name} PASSWORD=one -y")
    shell(f"stack deploy {name} -c {name}.yaml -qy --resolve-image never")


def commands():
    """Yield each command's words, and whether it has --yes."""

    def walk(command, parent, words):
        context = command.context_class(command, info_name="x", parent=parent)
        if not hasattr(command, "list_commands"):
            yield " ".join(words), any("--yes" in param.opts for param in command.params)
            return
        for name in command.list_commands(context):
            yield from walk(command.get_command(context, name), context, [*words, name])

    return dict(walk(typer.main.get_command(app), None, []))


def test_every_command_is_classified_and_can_be_answered():
    has_yes = commands()
    asking = {case.command for case in ASKS} | ASKS_ELSEWHERE | ASKS_ABOUT_RISKS
    others = [name for names in NEVER_ASKS.values() for name in names]
    assert sorted([*asking, *others]) == sorted(has_yes)
    assert [name for name in asking if not has_yes[name]] == []


def prepare(shell, case, guard):
    deploy(shell, SHOP + guard)
    for name, text in case.files.items():
        Path(name).write_text(text.replace("GUARD", guard))
        Path(name).chmod(0o700)
    for line in case.before:
        shell(line)


def stored(swarm):
    """Return what the commands of the table change."""
    tables = "stacks services cron_jobs volumes secrets configs load_balancers routes"
    rows = [row for name in tables.split() for row in swarm.rows(name)]
    keys = ("spec", "removing", "stopped", "fail_on")
    with SyncClient.connect() as client:
        variables = client.run(stored_values(client.client, "shop"))
    return variables, {row.id: [str(getattr(row, key, "")) for key in keys] for row in rows}


@pytest.mark.parametrize("case", ASKS, ids=lambda case: f"{case.command} {case.arguments}"[:50])
def test_a_guarded_stack_needs_an_answer(shell, swarm, person, monkeypatch, case):
    monkeypatch.setenv("KUBE_EDITOR", "./editor")
    prepare(shell, case, GUARD)
    line, before = f"{case.command} {case.arguments}", stored(swarm)
    person.answer, person.questions = False, []

    refused = shell(line, code=1 if line.startswith("kubectl") else 6)

    assert case.shown in refused.stderr
    assert len(person.questions) == 1
    assert stored(swarm) == before
    shell(f"{line} --yes {case.accepted}")
    assert len(person.questions) == 1
    assert stored(swarm) != before


@pytest.mark.parametrize(
    ("line", "is_asked"),
    [
        ("stack stop shop -d", False),
        ("stack rm shop --volumes", True),
        ("stack env rm shop PASSWORD", True),
        ("service update -d --publish-add 5432:5432 shop_db", False),
        ("stack env set shop PASSWORD=two", True),
        ("delete namespace shop", True),
    ],
)
def test_another_stack_asks_only_about_deletions(shell, person, line, is_asked):
    deploy(shell, SHOP)
    shell(line, code=6 if is_asked else 0)
    assert len(person.questions) == is_asked


@pytest.mark.parametrize("has_data", [False, True])
def test_a_script_does_not_delete_the_passwords_of_data_that_stays(shell, has_data):
    deploy(shell, SHOP if has_data else "services: {web: {image: web:1}}")
    shell("secret create key - --stack shop")
    shown = shell("delete namespace shop", code=6 if has_data else 0).stderr
    assert ("secret shop_key, variable PASSWORD" in shown) == has_data
    if has_data:
        assert "PASSWORD" in shell("stack env ls shop").stdout
        shell("delete namespace shop --accept ValueLost:shop")


SLOTS = """
services:
  db:
    image: postgres:17
    deploy: {replicas: 2}
    x-swarmpy: {stateful: true}
    volumes: ["data:/data"]
volumes:
  data: {x-swarmpy: {scope: slot, retain: {when_deleted: delete, when_scaled: delete}}}
"""


@pytest.mark.parametrize("line", ["service scale shop_db=1", "service rm shop_db", "stack rm shop"])
def test_a_retention_policy_does_not_delete_volumes_unasked(shell, person, line):
    deploy(shell, SLOTS)
    person.answer = False
    shown = shell(line, code=6).stderr
    assert "shop_data" in shown
    assert shown.count("the data of volume") == (1 if "scale" in line else 2)


def test_a_plan_and_a_script_are_told_what_a_retention_policy_deletes(shell):
    deploy(shell, SLOTS)
    Path("shop.yaml").write_text(SLOTS.replace("replicas: 2", "replicas: 1"))
    planned = shell("stack plan shop -c shop.yaml --resolve-image never", code=2).stderr
    assert "shop_data-shop_db-1 [SlotVolumesDeleted]" in planned
    removed = shell("stack rm shop").stderr
    assert "[SlotVolumesDeleted]" in removed
    assert "stays on" not in removed


@pytest.mark.parametrize(
    "line",
    [
        "stack restart shop -d",
        "service scale -d shop_web=2",
        "service update -d --env-add A=1 shop_web",
        "service update -d --publish-add 127.0.0.1:8080:80 shop_web",
        "stack env set shop PASSWORD=one OTHER=new",
        "stack deploy shop -c shop.yaml -d --resolve-image never",
        "delete -n shop deployment web --dry-run",
    ],
)
def test_daily_work_on_a_guarded_stack_asks_nothing(shell, person, line):
    deploy(shell, SHOP + GUARD)
    shell(line)
    assert person.questions == []


@pytest.mark.parametrize("keeps_variables", [False, True])
def test_silence_never_deletes_what_a_removal_has_kept(shell, person, keeps_variables):
    deploy(shell, SHOP + GUARD)
    if not keeps_variables:  # the namespace then goes too
        shell("stack env rm shop PASSWORD -y")
    shell("stack rm shop -y")
    lines = ["volume rm shop_data"]
    if keeps_variables:
        lines += ["delete namespace shop", "stack env rm shop PASSWORD"]
    for line in lines:
        assert "[Deletes" in shell(line, code=6).stderr
    assert "shop_data" in shell("volume ls").stdout


def test_a_changed_config_map_asks_nothing(shell, person):
    deploy(shell, SHOP + GUARD)
    shell("create -n shop configmap a --from-literal k=1")
    for value in "abc":
        shell(f"""patch -n shop configmap a -p '{{"data": {{"k": "{value}"}}}}'""")
    assert person.questions == []


def test_a_rollback_that_drops_a_routes_restriction_needs_an_answer(shell, person):
    site = GUARD + "services: {web: {image: web:1, x-swarmpy: {ingress: {host: a.test, %s}}}}"
    deploy(shell, site % "port: 80")
    deploy(shell, site % "port: 80, allow: [10.0.0.0/8]")
    person.answer = False
    assert "RouteExposed:shop_web" in shell("stack rollback shop -d", code=6).stderr
    shell("stack rollback shop -d --accept RouteExposed")
    assert len(person.questions) == 1


def test_an_open_route_beside_a_restricted_one_needs_an_answer(shell, person):
    site = GUARD + "services: {web: {image: web:1, x-swarmpy: {ingress: [%s]}}}"
    restricted = "{host: a.test, port: 80, allow: [10.0.0.0/8]}"
    deploy(shell, site % restricted)
    person.answer = False
    Path("shop.yaml").write_text(site % f"{restricted}, {{host: b.test, port: 80}}")
    line = "stack deploy shop -c shop.yaml -d --resolve-image never"
    assert "RouteExposed:shop_web-2" in shell(line, code=6).stderr


def test_a_name_is_not_taken_for_the_id_of_other_data(shell, swarm, person):
    deploy(shell, SHOP)
    shell("service rm shop_db")
    shell(f"stack rm {swarm.only('stacks').id[:3]} --volumes", code=1)
    person.answer = False
    assert "shop_data" in shell(f"volume rm {swarm.only('volumes').id[:3]}", code=6).stderr
    assert not swarm.only("volumes").removing


def test_a_target_that_becomes_removable_during_the_command_is_asked_about(shell, person):
    deploy(shell, SHOP + GUARD)
    reader = "services: {app: {image: web:1, volumes: ['shop_data:/data:ro']}}\n"
    deploy(shell, reader + "volumes: {shop_data: {external: true}}", "reader")
    assert shell("stack rm reader shop --volumes", code=6).stdout == "reader\n"
    assert "shop_data" in shell("volume ls").stdout


def test_silence_keeps_the_data_that_an_upload_or_a_prune_would_replace(shell, swarm, person):
    deploy(shell, SHOP + GUARD)
    with swarm.edit("volumes", "shop_data") as volume:
        volume.standby.diverged.append(DivergedCopy(id="one", node_id="away", hostname="gamma"))
    assert "the diverged copy" in shell("volume prune-diverged shop_data", code=6).stderr
    assert not swarm.find("volumes", "shop_data").standby.diverged[0].obsolete
    assert "the current data" in shell("volume restore shop_data old.tar --force", code=6).stderr


def test_a_forced_restore_asks_only_on_a_guarded_stack(shell, person):
    deploy(shell, SHOP)
    shell("volume restore shop_data missing.tar --force", code=2)
    assert person.questions == []


def test_a_stop_a_start_and_a_removal_name_their_user(shell):
    deploy(shell, SHOP)
    for line in ("stack stop shop", "stack stop shop", "stack start shop", "service stop shop_web"):
        shell(f"{line} -d")
    shell("cronjob rm shop_report")
    shell("service rm shop_web")
    shell("stack rm shop --volumes")
    events = json.loads(shell("events -o json").stdout)
    assert [
        (one["object_name"], one["reason"], one["message"])
        for one in events
        if one["message"].endswith(" by system:admin")
    ] == [
        ("shop", "Stopped", "stopped by system:admin"),
        ("shop", "Started", "started by system:admin"),
        ("shop_web", "Stopped", "stopped by system:admin"),
        ("shop_report", "Removed", "removed by system:admin"),
        ("shop_web", "Removed", "removed by system:admin"),
        ("shop", "Removed", "removed with its data by system:admin"),
    ]


def test_a_client_of_0_7_gets_each_deletion_as_an_effect_that_needs_a_yes(shell):
    deploy(shell, SHOP)
    request = effects_request(RemoveStackRequest(stack="shop", volumes=True))
    with SyncClient.connect() as client:
        response = client.run(client.client.connection.read(lambda c: c.ListEffects, request))
    [effect] = response.effects
    assert (effect.subject, effect.guarded) == ("the data of volume shop_data", True)
    assert list(from_effects(response.effects)) == list(response.findings)
