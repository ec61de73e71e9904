"""The old manager returns after its swarm was recovered on another node."""

import itertools

import pytest

from tests.e2e.backups.test_lost_hosts import WAIT_S
from tests.e2e.backups.test_what_if import HOURLY, make_site  # noqa: F401
from tests.e2e.cluster import until
from tests.e2e.loopback import loopback_swarm

pytestmark = pytest.mark.timeout(600)


class Writes:
    """Writes through each host's published port, and records what it has acknowledged."""

    def __init__(self, site):
        self._site = site
        self._numbers = itertools.count(1)
        self.acknowledged = {host.name: set() for host in site.cluster.hosts}

    def write(self, host):
        rows = self._sql(host, f"insert into log values ({next(self._numbers)}) returning id")
        self.acknowledged[host.name].update(rows)
        return rows

    def stored(self, host):
        return set(self._sql(host, "select id from log"))

    def _sql(self, host, statement):
        self._site.via = host
        return self._site.sql("db", statement)


@pytest.mark.hosts
@pytest.mark.parametrize(
    ("leaves", "is_cut_off"),
    [(False, False), (True, True)],
    ids=["in-place-and-boot", "leave-and-partition"],
)
def test_the_return_of_the_old_manager_leaves_one_writer(make_site, leaves, is_cut_off):  # noqa: F811
    site = make_site(("manager", "worker"), {"db": HOURLY})
    cluster = site.cluster
    old, new = cluster.hosts
    writes = Writes(site)
    site.run(f"node update --availability active {new.name}")
    saved = set(writes.write(old))
    site.back_up()
    site.back_up_state()
    assert saved
    assert writes.write(old)
    if is_cut_off:
        old.unplug()
    else:
        old.power_off()

    site.via = new
    if leaves:
        site.run(f"leave --force --state-dir {cluster.state_dir(new)}")
    restore = f"restore --repository {site.s3.location()} --env-file {site.s3.env_file}"
    assert "former managers must stay off" in site.run(restore, stdin=site.key).stderr
    until(lambda: writes.write(new), WAIT_S, "the restored database accepts writes")

    def reports(host, reason):
        assert not writes.write(old)
        assert not old.docker("ps", "-q").strip()
        assert writes.write(new)
        return reason in cluster.swarmpy(host, "status", check=False).stdout

    if is_cut_off:
        assert old.docker("ps", "-q").strip()
        old.plug()
        stop_s = until(lambda: not old.docker("ps", "-q").strip(), WAIT_S, "the old tasks stop")
        print(f"the old tasks had stopped after {stop_s:.0f} s")
    else:
        old.power_on()
        cluster.start_node(old)
    until(lambda: reports(old, "ManagerSuperseded"), WAIT_S, "the old manager has stopped")
    until(lambda: reports(new, "SupersededManagerReturned"), WAIT_S, "the new one reports it")
    assert writes.stored(new) == saved | writes.acknowledged[new.name]
    site.run("status", check=False)

    new.power_off()
    old.power_off()
    old.power_on()
    state_dir = ("--state-dir", str(cluster.state_dir(old)))
    site.via = old
    assert "--ignore-recovery" in cluster.swarmpy(old, "start", *state_dir, check=False).stderr
    assert not old.docker("ps", "-q").strip()
    site.run("status", check=False)

    cluster.swarmpy(old, "start", "--ignore-recovery", "--timeout", "2m", *state_dir)
    until(lambda: writes.write(old), WAIT_S, "the old database accepts writes")
    assert writes.stored(old) == writes.acknowledged[old.name]


def test_a_forced_new_cluster_stops_a_running_manager_also_with_autolock():
    with loopback_swarm() as swarm:

        def local(number, *argv, **options):
            return swarm.swarmpy(number, *argv, "--state-dir", str(swarm.dir(number)), **options)

        def wait_for(number, reason):
            until(lambda: reason in local(number, "status", code=None).stdout, WAIT_S, reason)

        swarm.init(1, "--autolock")
        swarm.join(2, "manager")
        swarm.until_ready(1, 2, 2)
        swarm.deploy(1, "secret", replicas=2)
        key = swarm.swarmpy(1, "unlock-key", "-q").stdout.strip()
        assert "no recovery" in local(1, "start", "--ignore-recovery", code=1).stderr
        assert swarm.task_pids(1)
        swarm.kill(2)
        local(2, "init", "--force-new-cluster", stdin=key)
        wait_for(1, "ManagerSuperseded")
        until(lambda: not swarm.task_pids(1), WAIT_S, "the old manager's task has stopped")
        wait_for(2, "SupersededManagerReturned")

        assert swarm.stop(1) == 0
        swarm.start(1)
        wait_for(1, "ManagerSuperseded")

        assert swarm.stop(1) == 0
        local(1, "init", "--force-new-cluster", stdin=key)
        for number in (1, 2):
            wait_for(number, "CompetingRecoveries")
        until(lambda: swarm.task_pids(1) and swarm.task_pids(2), WAIT_S, "both run their tasks")
