"""With health checks and no other setting, a good deployment fails no request, and a bad one ends
with the previous version serving.

Three managers run the application in project/ under GET and POST load. Every test runs with a route
to the file's nginx, and with a route to the web service. workloads/test_plain_volume.py has a short
form.
"""

import re

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.deployments.shop import TIMEOUT_S, Shop, import_images
from tests.e2e.postgres_image import import_postgres

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1800)]

MISSING_IMAGE = "127.0.0.1:1/shop:missing"


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory):
    first, *others = hosts = make_hosts(3)
    directory = tmp_path_factory.mktemp("images")
    import_postgres(hosts, directory)
    import_images(hosts, directory)
    cluster = Cluster(hosts)
    cluster.init(first, "--hostname", first.name)
    for host in others:
        cluster.join(host, "manager", "--hostname", host.name)
    return cluster


@pytest.fixture(scope="module", params=["nginx", "web"])
def shop(request, cluster, tmp_path_factory):
    shop = Shop(cluster, tmp_path_factory.mktemp("project"), [request.param])
    shop.start()
    yield shop
    shop.remove()


def test_ten_good_deployments_fail_no_request(shop):
    unchanged = shop.containers("db", "nginx")
    with shop.under_load() as load:
        for number in range(1, 11):
            shop.check_good_deployment(load)
            assert load.failures() == []
            print(f"{number} deployments, {len(load.requests)} requests, none failed")
    assert load.failures() == []
    assert shop.outcomes()[-10:] == ["succeeded"] * 10
    assert shop.containers("db", "nginx") == unchanged
    assert shop.problems() == set()


def test_a_failing_migration_changes_nothing_and_a_corrected_one_proceeds(shop):
    with shop.under_load() as load:
        shop.check_failing_migration(load)
        shop.check_good_deployment(load)
    assert load.failures() == []
    assert shop.outcomes()[-2:] == ["failed", "succeeded"]
    assert shop.problems() == set()


@pytest.mark.parametrize("services", [("web",), ("migrate", "web", "worker")], ids=["one", "all"])
def test_a_missing_image_leaves_the_old_version_serving(shop, services):
    until(lambda: len(shop.containers("web")) == 1, TIMEOUT_S, "the last update's old task is gone")
    before = shop.containers(*services)
    with shop.under_load() as load:
        result = shop.deploy(**{name: {"image": MISSING_IMAGE} for name in services})
        assert result.returncode == 4
        assert MISSING_IMAGE in result.stderr
        shop.until_outcome("failed")
        shop.check_serving(load)
        assert shop.containers(*services) == before
        assert f"shop_{services[0]}" in {name for name, _ in shop.problems()}
        shop.check_good_deployment(load)
    assert load.failures() == []
    assert shop.problems() == set()


def test_a_version_that_never_becomes_healthy_ends_with_the_old_one_back(shop):
    with shop.under_load() as load:
        result = shop.deploy(fault="health")
        assert result.returncode == 4
        assert f"version {shop.version} cannot reach its cache" in result.stderr
        shop.until_outcome("failed")
        old = {(200, f"version {shop.serving}")}
        until(lambda: load.next_responses() == old, TIMEOUT_S, "the old version is back")
        assert ("shop_web", "RolledBack") in shop.problems()
    assert f"version {shop.version}" not in {request.body for request in load.requests}

    with shop.under_load() as load:
        shop.check_serving(load)
        shop.check_good_deployment(load)
    assert load.failures() == []
    assert shop.problems() == set()


def test_a_rollback_runs_no_migration_and_fails_no_request(shop):
    previous = shop.serving
    with shop.under_load() as load:
        shop.check_good_deployment(load)
        migrations = shop.query("select number from steps where step = 'migrate'")
        shop.swarmpy("stack", "rollback", "shop")
        shop.serving = previous
        shop.check_serving(load)
    assert load.failures() == []
    assert shop.query("select number from steps where step = 'migrate'") == migrations
    assert shop.problems() == set()


def canary(percent, duration):
    return {"x-swarmpy": {"update": {"canary": {"percent": percent, "for": duration}}}}


def test_a_canary_that_returns_500_is_rolled_back_and_a_good_one_continues(shop):
    """A canary needs a route to its service, so the stack with nginx gets one beside nginx's."""
    if "web" not in shop.routed:
        history = shop.outcomes()
        refused = shop.deploy(web=canary(10, "2m"))
        assert refused.returncode == 2
        assert "needs a route to this service" in refused.stderr
        assert shop.outcomes() == history
        shop.routed = [*shop.routed, "web"]
        shop.start()

    before = shop.containers("web")
    with shop.under_load() as load:
        result = shop.deploy(fault="responses", web=canary(10, "2m"))
        assert result.returncode == 4
        figures = r"5xx responses from new tasks (\d+) of \1 .* old tasks 0 of [1-9]"
        assert re.search(figures, result.stderr)
        assert re.search(f"CanaryFailed.*{figures}", shop.swarmpy("events", "shop_web").stdout)
        shop.until_outcome("failed")
        shop.check_serving(load)
    assert {(one.status, one.body) for one in load.failures()} == {(500, f"version {shop.version}")}
    until(lambda: shop.containers("web") == before, TIMEOUT_S, "only the old task is left")
    assert shop.problems() == {("shop_web", "RolledBack")}

    with shop.under_load() as load:
        shop.deploy_good_version(web=canary(25, "20s"))
        shop.check_serving(load)
    assert load.failures() == []
    assert "CanaryPassed" in shop.swarmpy("events", "shop_web").stdout
    assert shop.problems() == set()
