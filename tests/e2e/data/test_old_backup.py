"""A restored backup of release 0.2, which recorded no node for a plain volume, waits for it."""

import re

import pytest

from tests.e2e.cluster import until
from tests.e2e.data.site import WAIT_S, Site, has_volume, service

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(400)]


def test_a_task_waits_for_the_host_that_had_its_volume(make_hosts, tmp_path):
    (tmp_path / "workstation").mkdir()
    old, new = hosts = make_hosts(2)
    site = Site(hosts, tmp_path / "workstation", release="0.2.0")
    cluster, backup = site.cluster, str(tmp_path / "before.bak")
    site.start()
    site.write("app", {"db": service("", "data:/data")}, {"data": {}})
    site.deploy("app")
    old.docker("exec", *site.containers("app_db"), "touch", "/data/rows")
    printed = cluster.swarmpy(old, "backup", backup)
    key = re.search(r"SWMBAK-\S+", printed.stdout + printed.stderr).group()
    old.power_off()

    site.manager, cluster.members = new, [new]
    cluster.upgraded.update(hosts)
    cluster.swarmpy(new, "restore", backup, *cluster._flags(new), "--hostname", "h2", stdin=key)
    until(lambda: "volume reattach app_data" in site.status(), WAIT_S, "status names the volume")
    site.swarmpy("volume", "ls")
    assert site.containers("app_db") == {}
    assert not has_volume(new, "app_data")

    old.power_on()
    cluster.swarmpy(old, "leave", "--force", "--state-dir", str(cluster.state_dir(old)))
    cluster.join(old, "worker", "--hostname", old.name)
    until(lambda: cluster.running_on(new, "app_db") == [old.address], WAIT_S, "the task runs")
    assert site.shell("app_db", "ls /data") == ["rows"]
