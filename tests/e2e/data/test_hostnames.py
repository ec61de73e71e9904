"""The hostnames that the engine chose under release 0.5 pass to the tasks after an upgrade."""

import pytest

from tests.e2e.data.site import IMAGE, Site, add_image_volume, service
from tests.e2e.data.test_upgrade import restart
from tests.release.mixed_cluster import containers

pytestmark = [pytest.mark.hosts, pytest.mark.long, pytest.mark.timeout(900)]


def deploy(site, revision):
    script = f"hostname >>/data/names # {revision}"
    optional = {"named": {"condition": "service_started", "required": False, "restart": True}}
    services = {
        "named": service(script, "named:/data", container_name="broker"),
        "image": service(script, image="with-volume:1", depends_on=optional),
        "pod": service(script, "pod:/data"),
        "sidecar": service(network_mode="service:pod", depends_on=["pod"]),
    }
    site.write("old", services, {"named": {}, "pod": {}})
    site.deploy("old")


def test_an_upgrade_replaces_no_task_and_the_next_ones_have_the_same_hostnames(
    make_hosts, tmp_path
):
    site = Site(make_hosts(1), tmp_path, release="0.5.0")
    add_image_volume(site.manager, IMAGE, "with-volume:1")
    site.start()
    deploy(site, 1)
    before = containers(site.manager)
    site.cluster.upgraded.add(site.manager)
    restart(site, site.manager)
    deploy(site, 1)
    assert containers(site.manager) == before
    deploy(site, 2)
    for name in ("old_named", "old_image", "old_pod"):
        first, second = site.shell(name, "cat /data/names")
        assert first == second, name
