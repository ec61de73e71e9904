"""A change with a risk is refused until it is accepted, and no other change needs a flag."""

import json
import re
import shlex
from copy import deepcopy
from pathlib import Path

import pytest
import yaml

from swarmpy import SyncClient
from swarmpy.errors import StateConflict
from swarmpy.manifest.load import load_stack
from tests.support.person import Person

pytestmark = pytest.mark.slow

HASH = "c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC"
LOGIN = {"basic_auth": [f"ada:$$2y$$05$${HASH}"]}
SITE = {"host": "shop.test", "port": 80}
SHOP = {
    "services": {
        "web": {
            "image": "web:1",
            "environment": {"KEY": "${KEY}"},
            "ports": ["127.0.0.1:9000:9000"],
            "x-swarmpy": {"ingress": [SITE | LOGIN]},
        },
        "db": {"image": "postgres:17", "volumes": ["data:/var/lib/postgresql/data"]},
    },
    "volumes": {"data": {}, "other": {}},
}
RENAMED = {"services/db/volumes": ["other:/var/lib/postgresql/data"]}
OPENED = {"services/web/x-swarmpy/ingress": [SITE]}


def edited(document, changes):
    """Return a copy with a value for each path of keys. None deletes the key."""
    document = deepcopy(document)
    for path, value in changes.items():
        *parents, key = path.split("/")
        section = document
        for parent in parents:
            section = section.setdefault(parent, {})
        if value is None:
            del section[key]
        else:
            section[key] = value
    return document


def write(changes, base=SHOP):
    Path("compose.yaml").write_text(json.dumps(edited(base, changes)))


@pytest.fixture
def shell(run, tmp_path, monkeypatch):
    """Runs a command in the project "shop", and returns its stderr."""
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    Path(".env").write_text("KEY=secret")
    write({})

    def shell(line, code=0):
        result = run(*shlex.split(line), stdin="content")
        assert result.exit_code == code, (line, result.output, result.exception)
        return result.stderr

    return shell


@pytest.fixture
def deploy(shell):
    return lambda flags="", code=0: shell(f"stack deploy -q --resolve-image never {flags}", code)


@pytest.fixture
def shop(deploy):
    deploy()


def specs(swarm):
    tables = ("services", "routes", "volumes", "load_balancers", "stack_revisions")
    return {row.id: str(row.spec) for table in tables for row in swarm.rows(table)}


def offered_flags(refusal):
    return re.search(r"if this is intended, add (.*)", refusal)[1]


def offered_entries(refusal):
    return yaml.safe_load(re.search(r"x-swarmpy: accept: (.*)", refusal)[1])


RISKY_EDITS = {
    "StartsEmpty": RENAMED,
    "RouteExposed": OPENED,
    "BindingLost": {"services/web/ports": ["9000:9000"]},
    "RouteBypassed": {"services/web/ports": ["8080:80"]},
    "ConcurrentWriters": {"services/db/deploy/replicas": 3},
    "SecondServiceWrites": {"services/copy": SHOP["services"]["db"] | {"command": "-c fsync=on"}},
    "RemovedWithData": {"services/db": None},
    "MajorVersionChanged": {"services/db/image": "postgres:16-alpine"},
    "ExternalVolumeMissing": {
        "services/web/volumes": ["old:/old"],
        "volumes/old": {"external": True},
    },
}


@pytest.mark.parametrize("cause", RISKY_EDITS)
def test_a_script_is_refused_until_it_passes_the_printed_flag(swarm, shop, deploy, cause):
    write(RISKY_EDITS[cause])
    before = specs(swarm)
    refusal = deploy("--yes --fail-on none", code=6)
    assert cause in refusal
    assert specs(swarm) == before
    deploy(offered_flags(refusal))
    assert specs(swarm) != before
    assert "risk:" not in deploy()


@pytest.mark.sample(3)
@pytest.mark.parametrize("cause", RISKY_EDITS)
def test_the_printed_entry_accepts_a_risk_in_the_file(shop, deploy, cause):
    write(RISKY_EDITS[cause])
    write(RISKY_EDITS[cause] | {"x-swarmpy/accept": offered_entries(deploy(code=6))})
    deploy()


COPY = {"image": "web:2", "environment": {"KEY": "${KEY}"}, "volumes": ["other:/uploads"]}
ON_HOST = {"services/web/network_mode": "host", "services/web/ports": None}


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ({"services/copy": COPY}, "SecondServiceWrites"),
        ({"services/copy": COPY | {"command": "work"}}, None),
        ({"services/copy": COPY | {"environment": {"ROLE": "queue"}}}, None),
        ({"services/copy": COPY | {"volumes": ["other:/uploads:ro"]}}, None),
        ({"services/dump": SHOP["services"]["db"] | {"command": "pg_dumpall"}}, None),
        ({"services/renamed": SHOP["services"]["db"], "services/db": None}, None),
        (ON_HOST, "BindingLost"),
        (ON_HOST, "RouteBypassed"),
        ({"services/web/x-swarmpy/ingress": [SITE | {"allow": ["0.0.0.0/0"]}]}, "RouteExposed"),
        ({"services/web/x-swarmpy/ingress": [SITE | {"allow": ["10.0.0.0/8"]}]}, None),
    ],
)
def test_another_way_to_the_same_harm_is_a_risk_too(deploy, change, cause):
    uploads = {"services/web/volumes": ["other:/uploads"]}
    write(uploads)
    deploy()
    write(uploads | change)
    assert (cause or "") in deploy(code=6 if cause else 0)


def test_a_route_keeps_its_redirect_to_https(deploy):
    write({"services/web/x-swarmpy/ingress": [SITE | {"tls": {"from": "cluster"}}]})
    deploy()
    write(
        {"services/web/x-swarmpy/ingress": [SITE | {"tls": {"from": "cluster", "redirect": False}}]}
    )
    assert "without TLS" in deploy(code=6)


def test_a_one_off_task_starts_no_second_database_server(shop, shell):
    assert "second database server" in shell("service run shop_db", code=1)


def test_an_entry_hides_no_other_or_later_mistake(shop, deploy):
    write(OPENED | RENAMED)
    accept = {"x-swarmpy/accept": offered_entries(deploy(code=6))}
    third = {"services/db/volumes": ["third:/var/lib/postgresql/data"], "volumes/third": {}}
    write(OPENED | third | accept)
    assert offered_flags(deploy(code=6)) == "--accept StartsEmpty:shop_db"
    write(OPENED | RENAMED | accept)
    deploy()
    write(RENAMED | accept)
    deploy()
    write(OPENED | RENAMED | accept)
    refusal = deploy(code=6)
    assert offered_flags(refusal) == "--accept RouteExposed:shop_web"
    assert "put this under" not in refusal
    with SyncClient.connect() as client, pytest.raises(StateConflict, match="RouteExposed"):
        client.deploy(load_stack([Path("compose.yaml")], name="shop", environment={}).spec)


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("StartsEmpty", "must name a code, its object"),
        ({"code": "StartsEmpty"}, "must name a code, its object"),
        ({"code": "DataHidden", "object": "db"}, "use StartsEmpty"),
        ({"code": "NoEffect", "object": "db"}, "no risk has the code"),
    ],
)
def test_an_entry_names_its_object_and_a_risk(deploy, entry, error):
    write({"x-swarmpy/accept": [entry]})
    assert error in deploy(code=2)


def test_a_flag_accepts_only_its_code_and_object(shop, deploy):
    write(RENAMED)
    deploy("--accept StartsEmpty:shop_web --accept RouteExposed", code=6)
    assert "use StartsEmpty" in deploy("--accept DataHidden", code=2)
    deploy("--accept RouteExposed,StartsEmpty:db")


def test_a_person_is_asked_once_and_silence_means_no(swarm, shop, deploy, monkeypatch):
    person, before = Person(monkeypatch), specs(swarm)
    write(OPENED | RENAMED)
    assert "--accept StartsEmpty:shop_db" in deploy(code=6)
    deploy("--yes", code=6)
    assert (len(person.questions), specs(swarm)) == (1, before)
    person.answer = True
    assert deploy().count("risk:") == len(person.questions) == 2


RISKY_COMMANDS = [
    "service create -d --mount source=shop_data,target=/var/lib/postgresql/data postgres:17",
    "service scale -d shop_web=3 shop_db=2",
    "service update -d --replicas 2 shop_db",
    "service update -d --publish-add 8080:80 shop_web",
    "service update -d --image postgres:18 shop_db",
    "service create -d --replicas 2 --mount source=shop_data,target=/var/lib/mysql mysql:8",
]


@pytest.mark.parametrize("line", RISKY_COMMANDS)
def test_a_command_follows_the_same_rule(swarm, shop, shell, line):
    before = specs(swarm)
    refusal = shell(f"{line} --yes", code=6)
    assert specs(swarm) == before
    assert "0.7" not in refusal
    assert "risk:" in shell(f"{line} {offered_flags(refusal)}")


def test_a_person_can_accept_the_risk_of_a_command(swarm, shop, shell, monkeypatch):
    person = Person(monkeypatch)
    shell("service scale -d shop_db=2", code=6)
    person.answer = True
    assert shell("service scale -d shop_db=2").count("[ConcurrentWriters]") == 1
    assert swarm.find("services", "shop_db").spec.replicated.replicas == 2


def test_the_sdk_is_refused_with_what_it_has_to_accept(shop):
    with SyncClient.connect() as client:
        with pytest.raises(StateConflict) as refused:
            client.scale("shop_db", 2)
        assert refused.value.fields["codes"] == "ConcurrentWriters"
        client.scale("shop_db", 2, accept=refused.value.fields["accept"].splitlines())


def test_a_load_balancer_does_not_bypass_a_login(deploy, shell):
    write({"services/web/labels": {"app": "web"}})
    deploy()
    line = "balancer create open --selector app=web --port 8080@80 --network shop_default"
    shell(f"{line} {offered_flags(shell(line, code=6))}")


def test_kubectl_keeps_its_own_rules(shop, shell):
    assert "[ConcurrentWriters]" in shell("kubectl scale -n shop deployment db --replicas 2")


def test_a_stop_and_a_start_are_never_refused(shop, shell):
    shell("service scale -d shop_db=2 --accept ConcurrentWriters")
    for line in ("stack stop", "stack start", "service scale shop_db=0"):
        assert "risk:" not in shell(line)


@pytest.mark.parametrize(
    ("release", "flags", "code"),
    [
        ({"services/cache": {"image": "kv:1", "volumes": ["other:/data"]}}, "", 0),
        ({"services/web/volumes": ["other:/uploads", "/tmp/work"]}, "", 0),
        (RENAMED, "--accept StartsEmpty", 6),
        ({"services/web/ports": ["127.0.0.1:9000:9000", "9001:9001"]}, "", 0),
        ({"services/db/image": "postgres:16"}, "--accept MajorVersionChanged", 6),
    ],
)
def test_a_rollback_may_remove_what_the_release_has_added(
    shop, deploy, shell, release, flags, code
):
    write(release)
    deploy(flags)
    shell("stack rollback -q", code)


def test_a_first_deployment_has_no_risk_without_existing_data(deploy):
    write({"services/db/deploy/replicas": 2})
    Path(".env").unlink()
    shown = deploy()
    assert "risk:" not in shown
    assert all(f"[{x}]" in shown for x in ("ConcurrentWriters", "UnsetVariable"))


@pytest.mark.parametrize("use", [{"KEY": "${KEY}"}, {"KEY": "${KEY:-}"}, ["KEY"]])
@pytest.mark.parametrize("is_stored", [False, True])
def test_a_variable_does_not_become_empty(deploy, shell, use, is_stored):
    write({"services/web/environment": use})
    if is_stored:
        Path(".env").unlink()
        shell("stack env set shop KEY=secret")
    deploy()
    if is_stored:
        shell("stack env rm shop KEY")
        # Without a checkout, a bare name keeps the value that runs.
        shell("stack env apply -q", code=0 if use == ["KEY"] else 6)
    else:
        Path(".env").unlink()
    deploy("--service db")
    deploy(offered_flags(deploy(code=6)))
    deploy()


def test_a_variable_may_fall_back_to_its_default_or_leave_the_file(deploy):
    write({"services/web/environment": {"LEVEL": "${LEVEL:-info}", "KEY": "${KEY}"}})
    Path(".env").write_text("KEY=secret\nLEVEL=debug")
    deploy()
    Path(".env").unlink()
    write({"services/web/environment": {"LEVEL": "${LEVEL:-info}"}})
    deploy()


def test_an_empty_value_does_not_replace_a_stored_one(shell):
    shell("stack env set shop KEY=secret NEW=")
    refusal = shell("stack env set shop KEY= NEW= --yes", code=6)
    with SyncClient.connect() as client:
        assert client.read_stack_variables("shop")["KEY"] == "secret"
    assert offered_flags(refusal) == "--accept ValueLost:KEY"
    shell(f"stack env set shop KEY= {offered_flags(refusal)}")


def test_another_project_removes_no_service(shop, deploy, tmp_path, monkeypatch):
    (tmp_path / "other" / "shop").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "other" / "shop")
    write({"services/web": None})
    assert offered_flags(deploy(code=6)) == "--accept ServiceRemoved:shop_web"


def test_an_override_file_is_chosen_once(shop, deploy, monkeypatch):
    Path("compose.override.yaml").write_text("services: {web: {environment: {DEBUG: '1'}}}")
    assert "-c compose.yaml -c compose.override.yaml" in deploy(code=6)
    deploy("-c compose.yaml")
    assert "warning: compose.override.yaml is not read" in deploy()
    deploy("-c compose.yaml -c compose.override.yaml")
    deploy(code=6)
    Path("compose.override.yaml").rename("live.yaml")
    monkeypatch.setenv("COMPOSE_FILE", "compose.yaml:live.yaml")
    assert "live.yaml is not read" in deploy(code=6)


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"services/db/image": "postgres:17.2-alpine"}, 0),
        ({"services/db/image": "pgvector/pgvector:pg17"}, 0),
        ({"services/db/image": "postgres"}, 6),
        ({"services/db": {"image": "postgres:18", "volumes": ["data:/var/lib/postgresql"]}}, 6),
        (
            {"services/db": None, "services/pg": SHOP["services"]["db"] | {"image": "postgres:16"}},
            6,
        ),
    ],
)
def test_only_another_major_version_of_postgres_is_a_risk(shop, deploy, changes, code):
    write(changes)
    assert ("[MajorVersionChanged]" in deploy(code=code)) == bool(code)


def service(**keys):
    return {"image": "web:1", **keys}


ORDINARY_EDITS = [
    {"services/web/image": "web:2"},
    {"services/db/image": "postgres:17.1"},
    {"services/web/environment/MODE": "live"},
    {"services/web/environment/MODE": ""},
    {"services/web/environment/MODE": None},
    {"services/web/command": ["serve", "--fast"]},
    {"services/web/deploy/replicas": 3},
    {"services/web/deploy/replicas": 1},
    {"services/web/deploy/update_config": {"order": "start-first"}},
    {"services/web/deploy/resources": {"limits": {"memory": "256M"}}},
    {"services/db/deploy/resources": {"limits": {"memory": "1G"}}},
    {"services/db/command": ["postgres", "-c", "max_connections=200"]},
    {"services/db/environment": {"TZ": "UTC"}},
    {"services/db/ports": ["127.0.0.1:5432:5432"]},
    {"services/web/labels": {"team": "shop"}},
    {"services/web/depends_on": ["db"]},
    {"services/web/ports": ["127.0.0.1:9001:9000"]},
    {"services/web/ports": ["127.0.0.1:9001:9000", "9100:9100"]},
    {"services/web/ports": ["127.0.0.1:9001:9000", "9101:9100"]},
    {"services/web/x-swarmpy/ingress": [SITE | LOGIN, SITE | {"path": "/webhook"}]},
    {"services/web/x-swarmpy/ingress": [SITE | LOGIN | {"tls": "cluster"}]},
    {"services/blog": service()},
    {"services/blog/ports": ["8080:80"]},
    {"services/blog/x-swarmpy/ingress": [{"host": "blog.test", "port": 80}]},
    {"services/blog/x-swarmpy/ingress": [{"host": ["blog.test", "www.blog.test"], "port": 80}]},
    {"services/blog/x-swarmpy/ingress": [{"host": "news.test", "port": 80}]},
    {"services/blog/ports": None},
    {"services/blog/deploy/replicas": 0},
    {"services/blog": None},
    {"services/cache": {"image": "redis:7", "volumes": ["other:/data"]}},
    {"services/cache/image": "redis:8"},
    {"services/backup": service(volumes=["data:/data:ro"])},
    {"services/worker": service(deploy={"replicas": 4})},
    {"services/worker": None, "services/jobs": service()},
    {"services/jobs/tmpfs": ["/tmp"]},
    {"services/jobs/volumes": ["files:/files"], "volumes/files": {}},
    {"services/report": service(**{"x-cron": "0 0 1 1 *"})},
    {"configs/site": {"content": "one"}, "services/web/configs": ["site"]},
    {"configs/site": {"content": "two"}},
    {"networks/back": {}, "services/web/networks": ["back"], "services/db/networks": ["back"]},
]


@pytest.mark.timeout(400)
def test_forty_ordinary_changes_need_no_flag(shop, deploy):
    document = SHOP
    for changes in ORDINARY_EDITS:
        write(changes, document)
        document = edited(document, changes)
        assert "risk:" not in deploy(), changes
    assert len(ORDINARY_EDITS) == 40
