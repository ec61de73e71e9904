"""A Compose file for one host, with PostgreSQL, loses no row and no request on three hosts."""

import contextlib

import pytest

from tests.e2e.cluster import until
from tests.e2e.deployments.shop import Shop, import_images
from tests.e2e.postgres_image import import_postgres
from tests.e2e.workloads.test_one_writer import Database
from tests.release.mixed_cluster import MixedCluster

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

TIMEOUT_S = 120
COMPOSE_FILE = """
services:
  db:
    image: postgres:test
    restart: always
    environment:
      REVISION: ${REVISION}
    volumes:
      - data:/data
volumes:
  data:
"""


class Site:
    """Three managers, any of which can run the database."""

    def __init__(self, hosts, directory):
        self.cluster = MixedCluster(hosts, release="0.2.0")  # the last that binds no plain volume
        self.file = directory / "compose.yaml"
        self.databases = {host: Database(host, directory) for host in hosts}
        self.home = hosts[0]
        """The host on which the database ran last."""
        self.file.write_text(COMPOSE_FILE)

    def swarmpy(self, *argv, **options):
        """Run a command on a host that does not have the database, and return its output."""
        host = next(host for host in self.cluster.hosts if host != self.home)
        result = self.cluster.swarmpy(host, *argv, **options)
        print(f"$ swarmpy {' '.join(argv)}\n{result.stdout}{result.stderr}")
        return result.stdout + result.stderr

    def deploy(self, revision):
        argv = ("stack", "deploy", "--resolve-image", "never", "-c", str(self.file), "pg")
        return self.swarmpy(*argv, environment={"REVISION": str(revision)})

    def containers(self):
        """Return id -> host of the database's running containers."""
        return {key: host for host, one in self.databases.items() for key in one.containers()}

    def query(self, sql):
        """Return the result once the only container responds."""
        results = []

        def responds():
            hosts = list(self.containers().values())
            if len(hosts) == 1:
                [self.home] = hosts
                results.append(self.databases[self.home].query(sql))
            return results and results[-1] is not None

        until(responds, TIMEOUT_S, f"the database answers: {sql}")
        return results[-1]

    def check_rows(self, step):
        """Wait for further commits, and check that the database has every committed row."""
        committed = self.databases[self.home].committed
        count = len(committed())
        until(lambda: len(committed()) > count + 10, TIMEOUT_S, f"rows are committed {step}")
        expected = committed()
        lost = expected - set(self.query("select id from rows"))
        print(f"{step}: {len(expected)} rows committed, {len(lost)} lost")
        assert len(lost) == 0


def upgrade(site):
    before = site.containers()
    site.cluster.upgrade_all_stopped()

    def is_bound():
        [summary] = site.cluster.json(site.home, "volume", "ls")
        return summary["volume"]["binding"] == "bound"

    until(is_bound, TIMEOUT_S, "the existing volume is bound")
    site.check_rows("after the upgrade")
    assert site.containers() == before


def redeploy(site):
    """Other tasks on the database's node make the scheduler prefer any other node."""
    before, home = site.containers(), site.home
    nodes = site.cluster.json(home, "node", "ls")
    [node_id] = (node["id"] for node in nodes if node["status"]["address"] == home.address)
    options = ("--name", "crowd", "--replicas", "2", "--constraint", f"node.id=={node_id}")
    site.swarmpy("service", "create", *options, "--stop-signal", "SIGKILL", "swarmpy/hello:1")
    site.deploy(2)
    site.check_rows("after the redeployment")
    assert site.home == home
    assert site.containers().keys().isdisjoint(before)
    site.swarmpy("service", "rm", "crowd")
    return node_id


def outage(site):
    before = site.containers()
    site.home.unplug()
    until(
        lambda: "VolumeUnreachable" in site.swarmpy("status", check=False),
        TIMEOUT_S,
        "the status reports the volume",
    )
    site.swarmpy("why", "pg_db", check=False)
    site.check_rows("during the outage")
    site.home.plug()
    until(lambda: site.cluster.all_ready(site.home), TIMEOUT_S, "the node is back")
    site.check_rows("after the outage")
    assert site.containers() == before


def drain(site, node_id):
    source = site.home
    assert "move with their tasks: pg_data" in site.swarmpy("node", "drain", node_id)
    until(lambda: set(site.containers().values()) - {source}, TIMEOUT_S, "the database has moved")
    site.check_rows("after the drain")
    until(lambda: not source.docker("volume", "ls", "-q"), TIMEOUT_S, "the old copy is removed")
    assert site.home.docker("volume", "ls", "-qf", "name=^pg_data").split() == ["pg_data"]


@pytest.fixture(scope="module")
def site(request, make_hosts, tmp_path_factory):
    """The parameter says whether the hosts start with release 0.2."""
    first, *others = hosts = make_hosts(3)
    directory = tmp_path_factory.mktemp("site")
    site = Site(hosts, directory)
    site.cluster.upgraded.update(() if request.param else hosts)
    import_postgres(hosts, directory)
    site.cluster.init(first)
    for host in others:
        site.cluster.join(host, "manager")
    return site


@pytest.mark.parametrize("site", [False, True], indirect=True)
def test_postgres_loses_no_committed_row(site):
    site.deploy(1)
    site.query("create table if not exists rows (id uuid primary key)")

    with contextlib.ExitStack() as stack:
        for database in site.databases.values():
            stack.enter_context(database.writing())
        site.check_rows("after the first deployment")
        if not site.cluster.upgraded:
            upgrade(site)
        node_id = redeploy(site)
        outage(site)
        drain(site, node_id)
    site.swarmpy("volume", "ls")
    site.swarmpy("status")


@pytest.mark.parametrize("site", [False], indirect=True)
def test_a_good_deployment_and_a_failing_migration_fail_no_request(site, tmp_path):
    """The short form of deployments/test_under_load.py."""
    for node in site.cluster.json(site.home, "node", "ls"):
        site.swarmpy("node", "update", node["id"], "--availability", "active")
    import_images(site.cluster.hosts, tmp_path)
    shop = Shop(site.cluster, tmp_path, ["nginx", "web"])
    shop.start()
    with shop.under_load([site.home]) as load:
        shop.check_good_deployment(load)
        shop.check_failing_migration(load)
    assert load.failures() == []
