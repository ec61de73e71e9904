"""The remedies after an undone upgrade, taken from the printed text and run as they are."""

import json
import re

import pytest

from tests.e2e.cluster import until
from tests.e2e.data.site import IMAGE, WAIT_S, Site, service

pytestmark = [pytest.mark.engine, pytest.mark.timeout(900)]

NEW_IMAGE = "swarmpy/hello:2"
SERVER = "/bin/busybox httpd -h /data -p 80"
CACHE = "mkdir /data; touch /data/ping"
APP = """
while timeout 3 /bin/busybox wget -qO/dev/null http://cache/ping; do
  timeout 3 /bin/busybox wget -qO/dev/null http://db/migrated && break
  sleep 1
done
exit 1
"""
"""It exits without its cache, and on a migrated database."""


def release(site, image):
    services = {
        "db": service(SERVER, "data:/data"),
        "cache": service(f"{CACHE}; {SERVER}"),
        "app": service(APP, depends_on=["db", "cache"]) | {"image": image},
    }
    content = {
        "x-swarmpy": {"backup": {"schedule": "@yearly"}},
        "services": services,
        "volumes": {"data": {}},
    }
    (site.project("shop") / "compose.yaml").write_text(json.dumps(content))
    site.deploy("shop")


def undone_upgrade(make_hosts, tmp_path):
    repository = tmp_path / "repository"
    for directory in (repository, tmp_path / "workstation"):
        directory.mkdir()
    (tmp_path / "password").write_text("correct horse battery staple")
    site = Site(make_hosts(1), tmp_path / "workstation")
    site.start()
    password = ("--password-file", str(tmp_path / "password"))
    site.swarmpy("repository", "add", "main", str(repository), *password)
    site.manager.docker("tag", IMAGE, NEW_IMAGE)
    release(site, IMAGE)
    release(site, NEW_IMAGE)
    site.swarmpy("stack", "rollback", "shop")
    return site


def status_with(site, reason):
    def is_reported():
        return reason in site.swarmpy("status", "--format", "json", code=None)

    until(is_reported, WAIT_S, f"status reports {reason}")
    return site.status()


def test_a_stopped_dependency_is_named_and_only_a_migration_gets_a_restore(make_hosts, tmp_path):
    site = undone_upgrade(make_hosts, tmp_path)
    site.shell("shop_db", "touch /data/order")
    site.swarmpy("stack", "stop", "shop", "cache")
    status = status_with(site, "TasksFailing")
    assert "restore" not in status

    site.swarmpy(*re.search(r"swarmpy (service start \w+)", status)[1].split())
    assert "restore" not in site.status()
    assert site.shell("shop_db", "ls /data") == ["order"]

    site.shell("shop_db", "touch /data/migrated")
    status = status_with(site, "DatabaseMayBeMigrated")
    command = re.search(r"swarmpy (stack restore .*)", status)[1].split()
    plan = site.swarmpy(*command, code=1)
    assert "will be lost" in plan
    assert site.shell("shop_db", "ls /data") == ["migrated", "order"]

    site.swarmpy(*command, re.search(r"add (--\w+)", plan)[1])
    assert site.shell("shop_db", "ls /data") == []
    assert "restore" not in site.status()
