"""A swarm of release 0.3 with every kind of data is upgraded under writes."""

import contextlib

import pytest

import swarmpy
from tests.e2e.cluster import until
from tests.e2e.data.databases import ANONYMOUS, check_rows, for_all, prepare_databases
from tests.e2e.data.site import WAIT_S, Site, at, service, stays
from tests.release.checkout import RELEASES
from tests.release.mixed_cluster import containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1100)]

OLD = "0.3.0"
"""The last release that recorded no host paths or anonymous volumes."""
READ = "cat /data/rows"
PATHS = {
    "path": "/srv/path",
    "option": "/srv/option",
    "relative": "/var/lib/swarmpy-projects/relative/data",
}


def write_replicas(site, revision):
    web = service(f"echo {revision} >>/data/rows", "data:/data", replicas=2, on="node.role==worker")
    site.write("replicas", {"web": web}, {"data": {}})


@pytest.fixture
def site(make_hosts, tmp_path_factory):
    """Each worker has a copy of a per-node volume, and a service that counts its starts."""
    site = Site(make_hosts(3), tmp_path_factory.mktemp("workstation"), release=OLD)
    site.start("worker", "worker")
    write_replicas(site, 1)
    site.deploy("replicas")
    assert set(site.containers("replicas_web").values()) == set(site.hosts[1:])
    script = "echo started >>/data/rows"
    site.write("starts", {one.name: service(script, "/data", on=at(one)) for one in site.hosts[1:]})
    site.deploy("starts")
    return site


@pytest.fixture
def databases(site):
    databases = prepare_databases(site)
    for_all(databases, lambda one: one.deploy())
    with contextlib.ExitStack() as stack:
        for one in databases:
            stack.enter_context(one.writing())
        check_rows(databases, "under the release")
        yield databases


def workload(site):
    """Return the running containers, and the desired state of every task."""
    tasks = {task.id: task.desired_state for task in site.cluster.rows(site.manager).task}
    return tasks, [containers(host) for host in site.hosts[1:]]


def restart(site, host):
    site.cluster.swarmpy(host, "restart", "--state-dir", str(site.cluster.state_dir(host)))
    site.until_ready()


def upgrade_to_the_latest_release(site):
    """Each release in between runs alone, and adds its own records of the data."""
    versions = list(RELEASES)
    for version in versions[versions.index(OLD) + 1 :]:
        site.cluster.upgrade_all_stopped(version)
        site.until_ready()


@contextlib.contextmanager
def upgraded(site, databases, host):
    """Upgrade a node, and check after the block that no task has restarted or moved."""
    before = workload(site)
    site.cluster.upgraded.add(host)
    restart(site, host)
    with site.cluster.client(site.manager) as client:
        nodes = client.nodes().nodes
    versions = {one.description.hostname: one.description.swarmpy_version for one in nodes}
    new = {name for name, version in versions.items() if version == swarmpy.__version__}
    assert new == {one.name for one in site.cluster.upgraded}
    yield
    check_rows(databases, f"after the upgrade of {host.name}")
    assert workload(site) == before


def check_restart_finds_data(site, name, first, *later):
    """Check that these `service` commands start it once more, on the same anonymous volume."""
    starts = site.shell(name, READ)
    host, engine_name = site.host_of(name), site.engine_volume(name)
    site.swarmpy("service", *first.split())
    assert stays(host, engine_name)
    for command in later:
        site.swarmpy("service", *command.split())
    assert site.shell(name, READ) == [*starts, "started"]


def check_a_new_worker_keeps_its_data_under_a_released_manager(site, databases):
    with upgraded(site, databases, site.hosts[2]):
        site.swarmpy("status")
    check_restart_finds_data(site, "starts_h3", "update --force starts_h3")


def check_the_upgrade_of_the_manager_restarts_nothing(site, databases):
    with upgraded(site, databases, site.manager):
        until(lambda: "/srv/path" in site.volumes("--host-paths"), WAIT_S, "paths are recorded")
        site.anonymous_volumes("starts_h3")
        site.swarmpy("status")


def check_the_data_is_recorded_where_its_tasks_run(site, databases):
    until(lambda: "/srv/path" in site.volumes("--host-paths"), WAIT_S, "paths are recorded")
    for one in databases:
        if one.stack in ANONYMOUS:
            [hosts] = site.anonymous_volumes(one.service).values()
        else:
            hosts = site.volumes("--host-paths")[PATHS.get(one.stack, f"{one.stack}_data")]
        assert hosts == [site.host_of(one.service)], one.service
    for host in site.hosts[1:]:
        assert list(site.anonymous_volumes(f"starts_{host.name}").values()) == [[host]]
    site.swarmpy("volume", "ls", "--host-paths")
    site.swarmpy("status")


def check_scaling_to_zero_keeps_anonymous_volumes(site):
    for name in ("starts_h2", "starts_h3"):
        check_restart_finds_data(site, name, f"scale {name}=0", f"scale {name}=1")


def check_deploying_the_same_files_restarts_nothing(site, databases):
    before = workload(site)
    for_all(databases, lambda one: one.deploy())
    site.deploy("replicas")
    assert workload(site) == before


def check_a_per_node_volume_stays_per_node_with_a_warning(site):
    write_replicas(site, 2)
    text = "volume replicas_data has a separate copy on each node"
    assert text in site.plan("replicas")
    assert f": {text}" in site.deploy("replicas")
    replicas = site.containers("replicas_web")
    assert set(replicas.values()) == set(site.volumes()["replicas_data"]) == set(site.hosts[1:])
    for container, host in replicas.items():
        assert host.docker("exec", container, *READ.split()).split() == ["1", "2"]


def check_a_later_deployment_finds_the_data_although_another_node_is_less_busy(site, databases):
    homes = {one: site.host_of(one.service) for one in databases}
    for host in site.hosts[1:]:
        site.crowd(host, "busy", replicas=len(databases) + 1)
        for one in (one for one in databases if homes[one] == host):
            before = site.containers(one.service)
            one.revision += 1
            assert "starts empty" not in one.deploy()
            site.until_replaced(one.service, before)
    check_rows(databases, "after a deployment")
    assert {one: site.host_of(one.service) for one in databases} == homes


def check_later_deployments(site, databases):
    check_deploying_the_same_files_restarts_nothing(site, databases)
    check_a_per_node_volume_stays_per_node_with_a_warning(site)
    check_a_later_deployment_finds_the_data_although_another_node_is_less_busy(site, databases)


def test_an_upgrade_node_by_node_from_the_latest_release_keeps_the_data(site, databases):
    upgrade_to_the_latest_release(site)
    check_a_new_worker_keeps_its_data_under_a_released_manager(site, databases)
    check_the_upgrade_of_the_manager_restarts_nothing(site, databases)
    check_scaling_to_zero_keeps_anonymous_volumes(site)
    with upgraded(site, databases, site.hosts[1]):
        check_the_data_is_recorded_where_its_tasks_run(site, databases)
    check_later_deployments(site, databases)


def test_an_upgrade_with_all_nodes_stopped_keeps_the_data(site, databases):
    before = workload(site)
    site.cluster.upgrade_all_stopped()
    site.until_ready()
    check_the_data_is_recorded_where_its_tasks_run(site, databases)
    check_rows(databases, "after the upgrade")
    assert workload(site) == before
    check_scaling_to_zero_keeps_anonymous_volumes(site)
    check_later_deployments(site, databases)
