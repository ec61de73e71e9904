"""What a file drops or renames keeps serving until its deployment has succeeded."""

from dataclasses import replace

import pytest

from swarmpy.core.model.task import is_live
from swarmpy.errors import InUse
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import specs_pb2 as s
from swarmpy.pb import types_pb2 as t
from tests.operator_sim.oracle import check
from tests.operator_sim.scenario import File, Mount, Scenario, Service, Step, with_versions
from tests.operator_sim.simulated import simulate
from tests.simulation.test_data import PATH, ROW, for_each, simulated, user
from tests.simulation.test_plain_volumes import on
from tests.support.builders import service_spec, task_spec

pytestmark = pytest.mark.slow

WEB = Service("web", published=8080, host="web.example", has_health_check=True, start_s=2)
RENAMED = {"name": "app", "renamed_from": "web"}
WITH_DATA = {"mounts": (Mount("/mnt/a", "data"),)}


def deploy(*services, wait_s=6):
    return Step("deploy", file=File(services), wait_s=wait_s)


def operate(*steps):
    """Return a run that keeps the promises about data and plans."""
    run = simulate(with_versions(Scenario(steps, workers=1)))
    assert not run.crash
    assert [str(one) for one in check(run) if one.promise in {1, 5}] == []
    return run


def answers(run, entry, since_s):
    """Return the service and version that answered each request, or its error."""
    tasks = {task.id: f"{task.service} v{task.version}" for task in run.tasks}
    end_s = run.results[-1].ended_s - 1
    requests = (one for one in run.requests if one.entry == entry and since_s < one.sent_s < end_s)
    return {one.error or tasks[one.task_id] for one in requests}


def running(run):
    return sorted({task.service for task in run.tasks if task.ended_s > run.results[-1].ended_s})


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("base", "change"),
    [
        ({"replicas": 3}, {"port": 81}),
        ({"published": 0}, {"port": 81}),
        ({}, RENAMED | {"port": 81}),
        (WITH_DATA, RENAMED),
        (WITH_DATA | {"stop_s": 8}, RENAMED),
    ],
)
def test_a_good_deployment_fails_no_request(base, change):
    old = replace(WEB, **base)
    new = replace(old, **change)
    run = operate(deploy(old), replace(deploy(new), has_plan=True))
    assert run.results[1].command.exit_code == 0
    for entry in old.entries:
        assert answers(run, entry, run.results[1].started_s) - {"web v1"} == {f"{new.name} v2"}
    assert running(run) == [new.name]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("base", "change"),
    [
        ({}, {"port": 81}),
        ({"published": 0, "failure_action": "rollback"}, {"port": 81}),
        ({}, {"port": 81, "published": 8180, "host": "new.example"}),
        ({}, {"published": 0, "host": ""}),
        ({}, RENAMED),
        ({}, RENAMED | {"published": 8180, "host": "new.example"}),
        (WITH_DATA | {"failure_action": "rollback"}, RENAMED | {"only_reads": True}),
        (WITH_DATA, RENAMED | {"only_reads": True}),
    ],
)
def test_the_old_entries_serve_after_a_failed_deployment(base, change):
    old = replace(WEB, **base)
    run = operate(deploy(old), deploy(replace(old, flaw="crash", **change), wait_s=16))
    assert run.results[1].command.exit_code
    for entry in old.entries:
        assert answers(run, entry, run.results[1].ended_s - 5) == {"web v1"}


@pytest.mark.long
def test_the_old_entries_serve_after_a_failed_probation():
    old = replace(WEB, **WITH_DATA)
    new = replace(old, flaw="late-crash", only_reads=True, **RENAMED)
    run = operate(deploy(old), deploy(new, wait_s=130))
    assert run.results[1].command.exit_code == 0
    for entry in old.entries:
        assert answers(run, entry, run.results[1].ended_s - 20) == {"web v1"}


def test_the_old_entries_close_when_a_later_deployment_succeeds():
    new = replace(WEB, published=8180, host="new.example")
    run = operate(deploy(WEB), deploy(replace(new, flaw="crash")), deploy(new))
    result = run.results[2]
    assert "port 8080" in result.command.stderr
    assert "--remove-now" in result.command.stderr
    found = [answers(run, entry, result.ended_s - 4) for entry in (*WEB.entries, *new.entries)]
    assert found == [{"refused"}, {"404"}, {"web v3"}, {"web v3"}]


def test_the_old_service_stays_down_once_its_successor_has_had_the_data():
    old = replace(WEB, **WITH_DATA)
    new = replace(old, flaw="crash", **RENAMED)
    run = operate(deploy(old), deploy(new, wait_s=12), Step("rollback", wait_s=6))
    assert "shop_web stays down" in run.results[1].command.stderr
    started_s = [task.started_s for task in run.tasks if task.service == "web"]
    assert len(started_s) == 2
    assert started_s[1] > run.results[2].started_s
    assert (run.results[2].command.exit_code, running(run)) == (0, ["web"])


def test_a_rollback_keeps_the_tasks_of_a_service_that_was_never_removed():
    run = operate(
        deploy(WEB), deploy(replace(WEB, flaw="crash", **RENAMED)), Step("rollback", wait_s=6)
    )
    assert [task.id for task in run.tasks if task.service == "web"] == ["t1"]
    for entry in WEB.entries:
        assert answers(run, entry, run.results[1].started_s) == {"web v1"}
    assert running(run) == ["web"]


@simulated
async def test_an_old_port_serves_until_the_tasks_have_the_new_target(scene):
    old = plain("db", ports=[t.PortConfig(target=80, published=8080)])
    new = plain("db", ports=[t.PortConfig(target=81, published=8180)])
    for spec in (old, new):
        spec.task.containers[0].health_check.test.extend(["CMD", "true"])
    await scene.apply(old)
    new.update.order = t.UPDATE_ORDER_START_FIRST
    for host in scene.swarm.hosts.values():
        host.runtime.settings_of = lambda _spec: {"healthy_after_s": "8"}
    await scene.apply(new, wait_s=4)
    assert scene.swarm.hosts["w1"].data_plane.reachable(8080)
    await scene.swarm.run_for(20)
    assert not scene.swarm.hosts["w1"].data_plane.reachable(8080)


def plain(name, *constraints, cpus=0, ports=()):
    task = task_spec(constraints=constraints, cpus=cpus)
    return service_spec(f"s_{name}", task=task, ports=ports)


def broken(spec):
    """Return a service whose containers never start."""
    copy = s.ServiceSpec()
    copy.CopyFrom(spec)
    copy.task.containers[0].labels["fake.image"] = "missing"
    copy.update.progress_deadline_s = 10
    return copy


def names(scene):
    return sorted(row.spec.name for row in scene.view.services)


def in_the_way(scene, kind, name):
    if kind == "host port":
        port = t.PortConfig(target=80, published=8080, mode=t.PUBLISH_MODE_HOST)
        return plain(name, on("w1"), ports=[port])
    if kind == "reservation":
        cpus = scene.view.nodes.get("w1").description.resources.nano_cpus / 1e9
        return plain(name, on("w1"), cpus=cpus * 0.75)
    return user(kind, name)


@pytest.mark.sample(1)
@for_each("s_data", PATH, "host port", "reservation")
async def test_a_service_stops_for_its_successor_and_returns_if_that_never_starts(scene, kind):
    old, new = in_the_way(scene, kind, "db"), in_the_way(scene, kind, "new")
    has_data = bool(old.task.containers[0].mounts)
    await scene.apply(old)
    node = scene.fill() if has_data else "w1"
    await scene.apply(broken(new), wait_s=30)
    assert len(scene.events("StoppedForSuccessor")) == 1
    assert scene.nodes() == [node]
    assert "swarmpy service rm s_db" in scene.problems()["RemovalWaiting"].remedy
    await scene.apply(new)
    assert (names(scene), scene.nodes("new"), scene.problems()) == (["s_new"], [node], {})
    assert not has_data or scene.files("new") == ROW


@simulated
async def test_the_same_deployment_again_lets_the_successor_try_again(scene):
    await scene.apply(user("s_data"))
    scene.fill()
    new = user("s_data", "new", version=2)
    new.update.progress_deadline_s = 10
    for host in scene.swarm.hosts.values():
        host.runtime.settings_of = lambda spec: (
            {"image": "missing"} if spec.image == "demo:2" else {}
        )
    await scene.apply(new, wait_s=30)
    for host in scene.swarm.hosts.values():
        host.runtime.settings_of = lambda _spec: {}
    await scene.swarm.run_for(60)
    assert (scene.files(), scene.tasks("new")) == (ROW, [])
    await scene.apply(new)
    assert (names(scene), scene.files("new")) == (["s_new"], ROW)


@simulated
async def test_a_service_does_not_stop_for_a_successor_that_fits_nowhere(scene):
    await scene.apply(user("s_data"))
    [task] = scene.tasks()
    new = user("s_data", "new")
    new.task.reservations.nano_cpus = 10**12
    await scene.apply(new)
    assert [one.id for one in scene.tasks()] == [task.id]
    assert {"RemovalWaiting", "TasksPending"} <= set(scene.problems())
    assert "s_new cannot run even without s_db" in scene.problems()["TasksPending"].cause
    await scene.apply(user("s_data"))
    assert (names(scene), [one.id for one in scene.tasks()]) == (["s_db"], [task.id])


@simulated
async def test_a_service_that_shared_the_data_before_is_no_successor(scene):
    await scene.apply(user("s_data"), user("s_data", "worker"))
    await scene.apply(user("s_data", "worker", version=2), broken(plain("other")))
    assert scene.tasks("worker")[0].spec.containers[0].image == "demo:2"
    assert scene.tasks()
    await scene.apply(user("s_data", "worker", version=2))
    assert (names(scene), scene.events("StoppedForSuccessor")) == (["s_worker"], [])


@pytest.mark.sample(1)
@for_each("--remove-now", "service rm", "stack rm")
async def test_a_removal_that_waits_for_a_broken_service_can_be_forced(scene, command):
    await scene.apply(plain("db"))
    await scene.apply(broken(plain("other")), wait_s=20)
    assert [one.name for one in scene.response.changes if one.deferred] == ["s_db"]
    assert [row.spec.name for row in scene.response.services] == ["s_other"]
    assert "service s_db still waits" in await scene.apply(broken(plain("other")))
    if command == "--remove-now":
        spec = s.StackSpec(name="s", services=[broken(plain("other"))])
        await scene.call("DeployStack", api.DeployStackRequest(spec=spec, remove_now=True))
    elif command == "service rm":
        await scene.call("RemoveService", api.RemoveServiceRequest(service="s_db"))
    else:
        await scene.remove_stack()
    assert "s_db" not in names(scene)
    await scene.apply(plain("other"))


@pytest.mark.accepts("RemovedWithData")
@simulated
async def test_a_retiring_service_keeps_its_network_port_and_data_from_other_stacks(scene):
    async def apply(stack, *services, **fields):
        spec = s.StackSpec(name=stack, services=services, **fields)
        await scene.call("DeployStack", api.DeployStackRequest(spec=spec))

    old = user("s_data")
    old.endpoint.ports.add(target=80, published=8080)
    old.task.networks.add(network="s_net")
    volumes = [s.VolumeSpec(name="s_data")]
    await apply("s", old, networks=[s.NetworkSpec(name="s_net")], volumes=volumes)
    await apply("s", broken(plain("other")))
    assert scene.view.networks.by("name", "s_net")
    rival = user("s_data")
    rival.name = "x_db"
    await apply("x", rival, share_paths_with=["s"])
    [task] = (one for one in scene.view.tasks if one.service_name == "x_db" and is_live(one))
    assert "swarmpy service rm s_db" in task.pending_reason
    with pytest.raises(InUse, match="8080"):
        await apply("y", service_spec("y_web", ports=old.endpoint.ports))
    await apply("s", plain("other"))
    assert (names(scene), scene.view.networks.by("name", "s_net")) == (["s_other", "x_db"], [])
    assert scene.view.tasks.get(task.id).node_id


@pytest.mark.sample(1)
@pytest.mark.parametrize(("flaw", "served_by"), [("", {"green v1"}), ("crash", set())])
def test_a_port_and_a_route_move_to_another_service_once_that_works(flaw, served_by):
    green = replace(WEB, name="green", flaw=flaw, start_s=6)
    run = operate(deploy(WEB), deploy(replace(WEB, published=0, host=""), green, wait_s=20))
    assert run.results[1].command.exit_code == (4 if flaw else 0)
    for entry in WEB.entries:
        assert answers(run, entry, run.results[1].started_s) == {"web v1", *served_by}


@pytest.mark.parametrize("entry", [{"published": 0}, {"host": ""}], ids=["route", "port"])
def test_requests_wait_if_the_service_that_had_their_port_or_route_is_scaled_to_0(entry):
    web = replace(WEB, **entry)
    green = replace(web, name="green", start_s=9)
    run = operate(deploy(web), deploy(replace(web, published=0, host="", replicas=0), green))
    assert "shop_web is scaled to 0 at once" in run.results[1].command.stderr
    (served,) = web.entries
    assert answers(run, served, run.results[1].started_s) - {"web v1"} == {"green v1"}


def test_a_service_that_is_scaled_to_0_gets_no_warning_if_its_route_is_only_removed():
    web = replace(WEB, published=0)
    other = replace(web, name="other", host="other.example")
    run = operate(deploy(web, other), deploy(replace(web, host="", replicas=0), other))
    assert run.results[1].command.exit_code == 0
    assert "scaled to 0" not in run.results[1].command.stderr


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_running", [False, True])
def test_no_request_fails_if_the_old_service_stops_before_the_new_one_is_set_up(is_running):
    green = replace(WEB, name="green", start_s=9)
    idle_web, idle_green = (replace(x, published=0, host="", replicas=0) for x in (WEB, green))
    first = deploy(WEB, replace(idle_green, replicas=1)) if is_running else deploy(WEB)
    steps = first, deploy(idle_web, green), deploy(WEB, idle_green)
    run = simulate(with_versions(Scenario(steps, workers=1, seed=1)))  # without batching
    assert run.requests_at_changes
    assert [str(one) for one in check(run)] == []


def test_a_port_and_a_route_stay_if_the_service_that_took_them_is_rolled_back():
    spare = Service("green", has_health_check=True, failure_action="rollback")
    green = replace(spare, published=WEB.published, host=WEB.host, flaw="crash")
    run = operate(deploy(WEB, spare), deploy(replace(WEB, published=0, host=""), green, wait_s=20))
    assert run.results[1].command.exit_code == 4
    for entry in WEB.entries:
        assert answers(run, entry, run.results[1].started_s) == {"web v1"}


def test_a_service_is_not_rolled_back_to_a_port_that_a_new_service_has_taken():
    web = replace(WEB, host="")
    release = deploy(
        replace(web, published=0), replace(web, name="green"), Service("worker", flaw="early-crash")
    )
    run = operate(deploy(web, Service("worker")), release)
    assert f"shop_green uses port {web.published}" in run.results[1].command.stderr
    assert [task.version for task in run.tasks if task.service == "web"] == [1, 2]
