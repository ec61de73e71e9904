"""A restore on one worker leaves the database of another running."""

import pytest

from tests.e2e.backups.test_lost_hosts import WAIT_S
from tests.e2e.backups.test_what_if import HOURLY, STANDBY, follow, make_site  # noqa: F401
from tests.e2e.cluster import until

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]


def test_the_other_worker_reconnects_and_its_database_is_not_restarted(make_site):  # noqa: F811
    volumes = {"db": {"standby": STANDBY, **HOURLY}, "archive": HOURLY}
    site = make_site(("manager", "worker", "worker"), volumes)
    manager, survivor, other = site.cluster.hosts
    site.run(f"node update --availability active {other.name}")
    site.run(f"volume move shop_db {other.name}")
    site.run(f"node update --availability active {survivor.name}")
    assert site.sql("archive", "insert into log values (1) returning id")
    site.back_up()
    site.back_up_state()
    answer = site.cluster.json(manager, "node", "what-if", manager.name)
    assert not any("also removes" in note for note in answer["notes"])

    def database():
        [container] = other.docker("ps", "-q", "--filter", "name=shop_db").split()
        return container, other.docker("inspect", "-f", "{{.State.StartedAt}}", container)

    def standby_snapshot():
        volume = site.cluster.json(survivor, "volume", "inspect", "shop_db")["volume"]
        return (volume.get("standby") or {}).get("snapshot")

    before = database()
    assert site.sql("db", "insert into log values (2) returning id")
    manager.power_off()
    follow(site, {**answer, "commands_host": survivor.name})

    assert list(site.cluster.node_states(survivor).values()) == ["ready", "ready"]
    until(lambda: site.sql("archive", "select id from log") == ["1"], WAIT_S, "its backup is back")
    until(lambda: site.sql("db", "select id from log") == ["2"], WAIT_S, "the newer row is served")
    until(standby_snapshot, WAIT_S, "the standby forms again")
    site.deploy(2)
    assert database() == before
