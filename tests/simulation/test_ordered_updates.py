"""Deployments with a migration, and failed updates, in a whole swarm. No client waits for them."""

import random

import pytest
from grpc.aio import AioRpcError

from swarmpy.core.model.task import is_serving, occupies_slot
from swarmpy.core.status.service import ServiceState
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.service_status import service_statuses
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, RevisionOutcome
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED as COMPLETED
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_HEALTHY as HEALTHY
from swarmpy.pb.specs_pb2 import StackSpec
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.settled import unfinished_work
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

OLD, NEW = "sha256:" + "1" * 64, "sha256:" + "2" * 64
CRASHES = {"exit_after_s": 0.1, "exit_code": 1}


def spec_of(name, version, **behaviour):
    spec = service_spec(f"shop_{name}", replicas=1, task=task_spec(f"{name}:{version}"))
    spec.task.containers[0].labels.update({f"fake.{k}": str(v) for k, v in behaviour.items()})
    spec.task.placement.tolerations.add(operator=t.TOLERATION_OPERATOR_EXISTS)
    return spec


def shop(version, *, exit_code=0, is_job=False, db_version=None, web=None, **db_behaviour):
    """The database takes 4 s to become healthy, and the migration runs for 6 s."""
    db = spec_of("db", db_version or version, healthy_after_s=4, **db_behaviour)
    db.task.containers[0].health_check.test.extend(["CMD", "true"])
    migrate = spec_of("migrate", version, exit_after_s=6, exit_code=exit_code)
    migrate.task.restart.condition = t.RESTART_CONDITION_NONE
    if is_job:
        migrate.replicated_job.completions = 1
    migrate.depends_on.add(service="shop_db", condition=HEALTHY)
    app = spec_of("web", version, **(web or {}))
    app.depends_on.add(service="shop_migrate", condition=COMPLETED)
    proxy = spec_of("proxy", version)
    proxy.depends_on.add(service="shop_web")
    return StackSpec(name="shop", services=[db, migrate, app, proxy])


class Shop:
    """Deploys the stack, and records the images of the tasks in the order of their creation."""

    def __init__(self, swarm):
        self.swarm = swarm
        self._created = {}
        for store in swarm.stores().values():
            store.observers.append(self._record)

    def _record(self, commit):
        for change in commit.changes:
            if change.table == "tasks" and change.old is None:
                self._created.setdefault(change.id, change.new.spec.containers[0].image)

    def created(self, since=0):
        return list(self._created.values())[since:]

    @property
    def view(self):
        return self.swarm.leader().daemon.store.view

    async def call(self, method, wait_s, **fields):
        request = getattr(api, f"{method}Request")(**fields)
        response = await getattr(self.swarm.client(), method)(request, timeout=15)
        await self.swarm.run_for(wait_s)
        return response

    async def deploy(self, spec, wait_s=20, **fields):
        return await self.call("DeployStack", wait_s, spec=spec, **fields)

    async def roll_back(self, revision):
        await self.deploy(StackSpec(name="shop"), revision=revision)

    def service(self, name):
        return self.view.services.resolve(f"shop_{name}")

    def tasks(self, name):
        return list(filter(occupies_slot, self.view.tasks.by("service_id", self.service(name).id)))

    def serving(self, name):
        return [task.spec.containers[0].image for task in self.tasks(name) if is_serving(task)]

    def kill(self, name):
        [task] = self.tasks(name)
        self.swarm.hosts[task.node_id].runtime.kill(task.id)

    def status(self, name):
        statuses = service_statuses(self.view, int(self.swarm.leader().clock.now() * 1000))
        return next(one for one in statuses if one.service.spec.name == f"shop_{name}")

    def outcomes(self):
        rows = releases_of(self.view, self.view.stacks.resolve("shop").id)
        names = (RevisionOutcome.Name(row.outcome) for row in rows)
        return [name.removeprefix("REVISION_OUTCOME_").lower() for name in names]


def simulate(scenario, managers=1):
    async def main(_rng: random.Random) -> None:
        async with Swarm(1, managers=managers, workers=1) as swarm:
            for name in swarm.world.managers:
                request = api.UpdateNodeRequest(node=name, availability=t.AVAILABILITY_DRAIN)
                await swarm.client().UpdateNode(request, timeout=15)
            await scenario(Shop(swarm))
            leader = swarm.leader()
            assert not list(unfinished_work(leader.daemon.store, leader.clock))

    run(main, 1)


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_job", [False, True])
def test_every_deployment_follows_the_dependencies_and_a_rollback_does_not(is_job):
    async def scenario(s):
        await s.deploy(shop(1, is_job=is_job))
        await s.deploy(shop(2, is_job=is_job), wait_s=3)
        assert s.created(4) == ["db:2"]
        assert s.status("migrate").reason == "waiting for shop_db"
        await s.swarm.run_for(6)
        assert s.created(4) == ["db:2", "migrate:2"]
        assert s.status("migrate").state is ServiceState.RUNNING
        assert (s.status("web").state, s.serving("web")) == (ServiceState.WAITING, ["web:1"])
        assert s.outcomes() == ["succeeded", "in_progress"]
        await s.swarm.run_for(15)
        assert s.created(4) == ["db:2", "migrate:2", "web:2", "proxy:2"]
        assert s.status("migrate").state is ServiceState.COMPLETE

        await s.deploy(StackSpec(name="shop"), revision=1, wait_s=1)
        assert sorted(s.created(8)) == ["db:1", "proxy:1", "web:1"]
        await s.swarm.run_for(15)
        assert s.status("migrate").state is ServiceState.COMPLETE
        after = shop(1, is_job=is_job)
        after.services[2].task.containers[0].image = "web:3"
        await s.deploy(after)
        assert s.created(11) == ["web:3"]
        assert s.outcomes() == ["succeeded"] * 4

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_job", [False, True])
def test_a_failed_migration_stops_the_deployment_until_it_is_corrected(is_job):
    async def scenario(s):
        await s.deploy(shop(1, is_job=is_job))
        bad = shop(2, exit_code=1, is_job=is_job, db_version=1)
        await s.deploy(bad)
        assert s.created(4) == ["migrate:2"]
        assert s.outcomes() == ["succeeded", "failed"]
        for name in ("web", "proxy"):
            assert [problem.reason for problem in s.status(name).problems] == ["UpdateBlocked"]
            assert "exit code 1" in s.status(name).reason

        await s.deploy(bad)
        assert s.created(5) == ["migrate:2"], "the same file tries again"
        await s.call("RollbackService", 5, service="shop_migrate")
        await s.call("RestartService", 5, service="shop_web")
        assert not s.created(6), "neither replaces a successful migration"
        await s.roll_back(2)
        assert s.created(6) == ["migrate:2"], "the migration of a failed revision has to run"

        response = await s.deploy(shop(3, is_job=is_job, db_version=1))
        assert not any(row.dependencies.failure for row in response.services)
        assert s.created(7) == ["migrate:3", "web:3", "proxy:3"]
        assert s.outcomes() == ["succeeded", "failed", "failed", "failed", "succeeded"]

    simulate(scenario)


def test_a_waiting_service_gets_new_tasks_of_the_version_that_serves():
    def with_files(spec, version):
        spec.secrets.add(name="shop_key", data=b"%d" % version)
        spec.networks.add(name=f"shop_net{version}", driver="overlay")
        task = spec.services[2].task
        task.containers[0].image = "web:latest"
        task.containers[0].secrets.add(name="shop_key", target="/key")
        task.networks.add(network=f"shop_net{version}")
        return spec

    async def scenario(s):
        await s.deploy(with_files(shop(1), 1), image_digests={"web:latest": OLD})
        [old] = s.tasks("web")
        for version in (2, 3):
            bad = with_files(shop(version, exit_code=1, db_version=1), version)
            await s.deploy(bad, wait_s=8, image_digests={"web:latest": NEW})
        s.kill("web")
        await s.call("ScaleService", 5, service="shop_web", replicas=2)
        tasks = s.tasks("web")
        assert len(tasks) == 2
        for task in tasks:
            assert is_serving(task)
            assert task.id != old.id
            assert (task.spec, task.image_digests["web:latest"]) == (old.spec, OLD)
        with pytest.raises(AioRpcError, match="is used by shop_web"):
            await s.call("RemoveNetwork", 0, network="shop_net1")

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize("action", [t.FAILURE_ACTION_PAUSE, t.FAILURE_ACTION_ROLLBACK])
def test_nothing_follows_a_dependency_whose_update_failed(action):
    async def scenario(s):
        await s.deploy(shop(1))
        bad = shop(2, **CRASHES)
        bad.services[0].update.failure_action = action
        await s.deploy(bad)
        assert {image.partition(":")[0] for image in s.created(4)} == {"db"}
        assert s.serving("db") == ["db:1"]
        assert "shop_db" in s.service("proxy").dependencies.failure
        await s.deploy(shop(2, db_version=1))
        assert s.serving("proxy") == ["proxy:2"]

    simulate(scenario)


def test_a_migration_holds_what_depends_on_it_through_an_unchanged_service():
    async def scenario(s):
        await s.deploy(shop(1))
        bad = shop(2, exit_code=1, db_version=1)
        bad.services[2].task.containers[0].image = "web:1"
        await s.deploy(bad)
        assert s.created(4) == ["migrate:2"]
        await s.roll_back(1)
        assert not s.created(5), "what was never updated keeps running"
        assert s.outcomes() == ["succeeded", "failed", "succeeded"]

    simulate(scenario)


def test_only_a_new_spec_runs_a_migration_again_and_the_revision_waits_for_it():
    async def scenario(s):
        spec = shop(1)
        spec.services[1].task.restart.condition = t.RESTART_CONDITION_ON_FAILURE
        await s.deploy(spec)
        response = await s.deploy(shop(1), wait_s=2)
        assert {change.action for change in response.changes} == {"unchanged"}
        spec.services[1].task.containers[0].image = "migrate:2"
        await s.deploy(spec, wait_s=4)
        assert s.outcomes()[-1] == "in_progress"
        await s.swarm.run_for(5)
        assert (s.outcomes()[-1], s.created(4)) == ("succeeded", ["migrate:2"])

    simulate(scenario)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "mount",
    [
        None,
        {"type": t.MOUNT_TYPE_BIND, "source": "/etc/web", "read_only": True},
        {"type": t.MOUNT_TYPE_BIND, "source": "/srv/web"},
        {"type": t.MOUNT_TYPE_VOLUME, "source": "data"},
    ],
)
def test_the_previous_version_returns_if_a_failed_update_leaves_no_ready_task(mount):
    """The failed versions write nothing. test_fallback.py covers changed data."""

    def web(version, **behaviour):
        spec = spec_of("web", version, **behaviour)
        spec.task.containers[0].health_check.test.extend(["CMD", "true"])
        if mount:
            spec.task.containers[0].mounts.add(target="/data", **mount)
        return StackSpec(name="shop", services=[spec])

    async def scenario(s):
        await s.deploy(web(1), wait_s=3)
        for version in (2, 3):
            await s.deploy(web(version, healthy_after_s=99, unhealthy_after_s=3), wait_s=10)
            assert s.serving("web") == ["web:1"]
            assert s.service("web").rollout.state == ROLLOUT_STATE_PAUSED
        await s.call("ResumeService", 10, service="shop_web")
        assert s.serving("web") == ["web:1"]
        await s.deploy(web(4), wait_s=5)
        assert s.serving("web") == ["web:4"]
        assert s.outcomes() == ["succeeded", "failed", "failed", "succeeded"]

    simulate(scenario)


LONG = pytest.mark.long


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("failing", "kill_after_s"),
    [
        ("nothing", 8),
        ("migration", 8),
        ("web", 11),
        *(
            pytest.param(failing, after_s, marks=LONG)
            for failing in ("nothing", "migration", "web")
            for after_s in (0.01, 2, 5, 10.5, 11.2, 12, 13)
        ),
    ],
)
def test_a_new_leader_continues_the_deployment(failing, kill_after_s):
    async def scenario(s):
        await s.deploy(shop(1), wait_s=15)
        web = {"refuse_start": "no such file"} if failing == "web" else None
        await s.deploy(shop(2, exit_code=int(failing == "migration"), web=web), kill_after_s)
        await s.swarm.stop(s.swarm.leader().name)
        await s.swarm.run_for(30)
        version, outcome = (2, "succeeded") if failing == "nothing" else (1, "failed")
        assert s.created(4)[:2] == ["db:2", "migrate:2"]
        assert s.created().count("migrate:2") == 1
        assert ("web:2" in s.created()) is (failing != "migration")
        assert s.serving("web") + s.serving("proxy") == [f"web:{version}", f"proxy:{version}"]
        assert s.outcomes() == ["succeeded", outcome]

    simulate(scenario, managers=3)
