"""What a deployment reports, and how that reaches new and older clients."""

import json

import pytest

from swarmpy.core.findings.finding import is_risk, kind_name
from swarmpy.core.findings.risks import RISKS
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE
from swarmpy.rpc.call_warnings import READS_FINDINGS, received, reported_to
from tests.simulation.test_plain_volumes import simulated
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.swarm.workload_specs import TOLERATION

pytestmark = pytest.mark.slow


def request(services, volumes, **options):
    text = json.dumps({"services": services, "volumes": volumes})
    spec = load_stack_text(text, name="shop", deployed={}).spec
    return DeployStackRequest(spec=spec, reads_outcome=True, accept=RISKS, **options)


async def shown(scene, services, volumes, **options):
    response = await scene.call("DeployStack", request(services, volumes, **options))
    return [one for one in response.findings if not one.verbose]


@simulated
async def test_a_web_service_with_a_database_is_quiet(scene):
    services = {
        "web": {"image": "web:1", "ports": ["80:80"], "volumes": ["uploads:/up", "/app/cache"]},
        "db": {"image": "db:1", "volumes": ["data:/data", "/srv/dumps:/dumps"]},
    }
    volumes = {"uploads": {}, "data": {}}
    for dry_run in (True, False):
        notes = await shown(scene, services, volumes, dry_run=dry_run)
        assert {one.severity for one in notes} == {FINDING_SEVERITY_NOTE}
        assert "DataUnprotected" in [one.code for one in notes]
        assert len(notes) <= 3
    assert await shown(scene, services, volumes) == []
    services["web"]["image"], services["db"]["image"] = "web:2", "db:2"
    assert await shown(scene, services, volumes, dry_run=True) == []


@pytest.mark.parametrize("workers", [0, 1])
def test_locations_need_verbose_in_a_swarm_of_one_node(workers):
    services = {
        "db": {"image": "db:1", "ports": ["127.0.0.1:5432:5432"], "volumes": ["cache:/cache"]},
    }
    volumes = {"cache": {"x-swarmpy": {"scope": "node"}}}

    async def main(_rng):
        async with Swarm(1, managers=1, workers=workers) as swarm:
            plan = request(services, volumes, dry_run=True)
            plan.spec.services[0].task.placement.tolerations.append(TOLERATION)
            response = await swarm.client().DeployStack(plan, timeout=15)
        is_verbose = {one.code: one.verbose for one in response.findings}
        for code in ("LoopbackPortPublished", "VolumePerNode"):
            assert is_verbose[code] == (workers == 0), code

    run(main, 1)


@simulated
async def test_a_lasting_condition_is_a_risk_only_when_it_reduces_protection(scene):
    async def severities(image, repository):
        services = {"db": {"image": image, "volumes": ["data:/data"]}}
        backup = {"schedule": "@daily", "repository": repository}
        found = await shown(scene, services, {"data": {"x-swarmpy": {"backup": backup}}})
        return {kind_name(one): is_risk(one) for one in found}

    assert await severities("db:1", "a") == {"BackupNeedsRepository": False}
    assert await severities("db:1", "b") == {"BackupNeedsRepository": True, "LessProtection": True}
    assert await severities("db:2", "b") == {"BackupNeedsRepository": False}


@simulated
async def test_data_that_was_left_behind_is_no_risk_of_the_next_deployment(scene):
    services = {"db": {"image": "db:1", "volumes": ["old:/data", "/anonymous"]}}
    await shown(scene, services, {"old": {}})
    services["db"]["volumes"] = ["new:/data"]
    for expected in ({"StartsEmpty", "AnonymousDataLeft"}, set()):
        found = await shown(scene, services, {"new": {}})
        assert {kind_name(one) for one in found if is_risk(one)} == expected


def test_every_risk_reaches_every_client_through_every_manager():
    paths = {f"/data{number}" for number in range(40)}

    def with_volumes(prefix, **options):
        mounts = {prefix + path[1:]: path for path in sorted(paths)}
        services = {"db": {"image": "db:1", "volumes": list(map(":".join, mounts.items()))}}
        return request(services, {name: {} for name in mounts}, **options)

    async def check(stub):
        renamed, new, old = with_volumes("new", dry_run=True, knows_stack_variables=True), [], []
        with reported_to(new.append):
            first = await received(stub.DeployStack(renamed, metadata=[READS_FINDINGS]))
        assert {one.facts["path"] for one in new if one.code == "StartsEmpty"} == paths
        with reported_to(old.append):
            second = await received(call := stub.DeployStack(renamed))
        assert first == second
        text = "\n".join((*(one.message for one in old), *second.volume_notes))
        assert all(f"{path} of shop_db starts empty" in text for path in paths)
        trailers = await call.trailing_metadata()
        assert sum(32 + len(key) + len(value) * 4 / 3 for key, value in trailers) < 8000

    async def main(_rng):
        async with Swarm(1, managers=3, workers=0) as swarm:
            await swarm.client().DeployStack(with_volumes("old"))
            await swarm.run_for(10)
            for name in swarm.hosts:
                await check(swarm.client(name))

    run(main, 1)


PG = "/var/lib/postgresql/data"
TWO = {"deploy": {"replicas": 2}}
START_FIRST = {"deploy": {"update_config": {"order": "start-first"}}}
DB = {"image": "built:1", "volumes": [f"pg:{PG}"]}
WEB = {"image": "web:1", "volumes": ["up:/uploads"], "environment": {"UPLOAD_DIR": "/uploads/a"}}


async def risks(scene, services, **options):
    found = await shown(scene, services, {"pg": {}, "up": {}}, **options)
    return " ".join(one.code for one in found if is_risk(one))


@simulated
async def test_edits_that_endanger_mounted_data_are_risks(scene):
    services = {"db": DB, "web": WEB}
    assert await risks(scene, {"db": DB | TWO}, dry_run=True) == ""
    assert await risks(scene, {"web": WEB | TWO}, dry_run=True) == ""
    assert await risks(scene, services) == ""
    for name, edit, expected in [
        ("db", TWO, "ConcurrentWriters"),
        ("web", TWO, "ConcurrentWriters"),
        ("web", START_FIRST, "ConcurrentWriters"),
        ("web", TWO | {"volumes": ["up:/uploads:ro"]}, ""),
        ("db", {"volumes": ["pg:/var/lib/postgresql/other"]}, "MountMoved"),
        ("web", {"volumes": ["up:/media"]}, "MountMoved"),
        ("web", {"volumes": ["up:/uploads/", "up:/media"]}, ""),
        ("web", {"volumes": ["up:/media"], "environment": {"UPLOAD_DIR": "/media/a"}}, ""),
        ("web", {"environment": {"UPLOAD_DIR": "/uploads/b"}}, "DataDirectoryChanged"),
        ("db", {"environment": {"PGDATA": f"{PG}/new"}}, "DataDirectoryChanged"),
        ("db", {"environment": {"PGDATA": "/srv/pg"}}, "DataDirectoryChanged"),
        ("db", {"command": f"postgres -D {PG}/new"}, "DataDirectoryChanged"),
        ("db", {"environment": {"PGDATA": f"{PG}/"}}, ""),
        ("db", {"volumes": ["pg:/pg"], "environment": {"PGDATA": "/pg"}}, ""),
    ]:
        edited = services | {name: services[name] | edit}
        assert await risks(scene, edited, dry_run=True) == expected, edit
    renamed = {"db": DB, "site": WEB | TWO | {"volumes": ["up:/media"]}}
    assert await risks(scene, renamed, dry_run=True) == "MountMoved ConcurrentWriters"
    edited = {"db": DB | TWO | {"environment": {"PGDATA": f"{PG}/new"}}, "web": renamed["site"]}
    assert await risks(scene, edited)
    assert await risks(scene, edited) == ""
