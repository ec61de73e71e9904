"""A real PostgreSQL is converted to btrfs and failed over under writes, on three hosts."""

import contextlib
import time

import pytest

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import engine_name, is_moving
from tests.e2e.cluster import until
from tests.e2e.postgres_image import UID, write_root_filesystem
from tests.e2e.workloads.test_volume_move import STACK, TIMEOUT_S, Site

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

STANDBY = "{standby: {every: 2s, pool_size: 512m}}"


class StandbySite(Site):
    def deploy(self, settings, *flags):
        file = self.directory / "stack.yml"
        file.write_text(STACK.format(uid=UID).replace("{scope: pinned}", settings))
        return self.swarmpy("stack", "deploy", "-c", str(file), "pg", *flags)

    def until_at_rest(self, *, has_standby):
        def is_at_rest():
            row = self.volume()
            found = (
                is_subvolume(row),
                bool(row.standby.snapshot.id),
                bool(row.standby.pool_node_ids),
            )
            return found == (has_standby,) * 3 and not (is_moving(row) or row.copies)

        until(is_at_rest, TIMEOUT_S, "the volume is at rest")

    def rows(self):
        database = self.databases[self.source_and_target()[0]]
        until(lambda: database.query("select 1"), TIMEOUT_S, "the database responds")
        return set(database.query("select id from rows"))

    def committed(self):
        return self.databases[self.workers[0]].committed()

    @contextlib.contextmanager
    def losing_nothing(self):
        before = self.committed()
        first, second = self.databases.values()
        with first.writing(), second.writing():
            self.until_more_rows()
            yield
            self.until_more_rows()
        assert self.committed() - before - self.rows() == set()

    def boot(self, host):
        """Start a host that was powered off. Its mounts would not have survived that."""
        mounts = host.exec("findmnt", "-rno", "TARGET", "-t", "btrfs").split()
        for path in sorted(mounts, reverse=True):
            if path.startswith(f"{host.root}/"):
                host.exec("umount", path)
        host.power_on()
        self.cluster.start_node(host)
        until(lambda: self.cluster.all_ready(self.manager), TIMEOUT_S, "all nodes are ready")


@pytest.fixture
def site(make_hosts, tmp_path_factory):
    directory = tmp_path_factory.mktemp("failover")
    site = StandbySite(make_hosts(3), directory)
    write_root_filesystem(directory / "postgres.tar")
    site.cluster.init(site.manager)
    for worker in site.workers:
        worker.docker("import", str(directory / "postgres.tar"), "swarmpy/postgres:test")
        site.cluster.join(worker, "worker")
    site.deploy("{}")
    database = site.databases[site.source_and_target()[0]]
    create = "create table if not exists rows (id uuid primary key)"
    until(lambda: database.query(create) is not None, TIMEOUT_S, "the database responds")
    return site


def add_the_standby_setting(site):
    source, _ = site.source_and_target()
    with site.losing_nothing():
        deployed = site.deploy(STANDBY)
        print(deployed.stderr + deployed.stdout)
        site.until_at_rest(has_standby=True)
    assert source.docker("volume", "ls", "-q").split() == [engine_name(site.volume())]
    site.swarmpy("status")


def check_planned_failover_loses_nothing(site):
    _, standby = site.source_and_target()
    with site.losing_nothing():
        done = site.swarmpy("volume", "failover", "pg_data")
        print(done.stderr + done.stdout)
    assert "nothing was lost" in done.stdout
    assert site.cluster.running_on(site.manager, "pg_db") == [standby.address]
    site.until_at_rest(has_standby=True)
    assert not site.volume().standby.diverged


def check_forced_failover_keeps_the_snapshots_rows(site):
    source, standby = site.source_and_target()
    with site.databases[source].writing():
        site.until_more_rows()
        before, at_ms = site.committed(), time.time() * 1000
        until(lambda: site.volume().standby.snapshot.taken_at_ms > at_ms, TIMEOUT_S, "a round")
    source.power_off()
    states = site.cluster.node_states
    until(lambda: states(site.manager).get(source.address) == "down", TIMEOUT_S, "it is down")
    refused = site.swarmpy("volume", "failover", "pg_data", check=False)
    assert (refused.returncode, "s old" in refused.stderr) == (1, True)
    done = site.swarmpy("volume", "failover", "--force", "pg_data")
    print(refused.stderr + done.stderr + done.stdout)
    assert site.source_and_target()[0] is standby
    assert before - site.rows() == set()
    site.boot(source)
    site.until_at_rest(has_standby=True)
    [diverged] = site.volume().standby.diverged
    assert source.exec("find", diverged.path, "-name", "pg_hba.conf")
    assert site.databases[source].containers() == {}
    site.swarmpy("volume", "prune-diverged", "pg_data")


def check_promoted_copy_survives_a_reboot(site):
    source, _ = site.source_and_target()
    before = site.rows()
    source.power_off()
    site.boot(source)
    assert site.rows() == before


def remove_the_standby_setting(site):
    with site.losing_nothing():
        site.deploy("{}", "--accept", "LessProtection")
        site.until_at_rest(has_standby=False)
    for host in site.workers:
        assert host.exec("find", str(host.root), "-name", "pool.img", check=False) == ""
    site.swarmpy("status")


def test_a_volume_is_converted_failed_over_and_converted_back(site):
    add_the_standby_setting(site)
    check_planned_failover_loses_nothing(site)
    check_forced_failover_keeps_the_snapshots_rows(site)
    check_promoted_copy_survives_a_reboot(site)
    remove_the_standby_setting(site)
