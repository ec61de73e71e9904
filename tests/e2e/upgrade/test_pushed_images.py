"""Pushed images in a swarm that has nodes of release 0.1, as after `upgrade --force`."""

import pytest

from tests.e2e.cluster import Cluster, until
from tests.release.checkout import FIRST, release_tree
from tests.release.mixed_cluster import WAIT_S, MixedCluster

pytestmark = [pytest.mark.hosts, pytest.mark.long, pytest.mark.timeout(300)]


def test_nodes_of_the_release_refuse_pushed_images_clearly(make_hosts, tmp_path):
    release_tree(FIRST)
    cluster = MixedCluster(make_hosts(2), release=FIRST)
    manager, worker = cluster.hosts
    cluster.init(manager)
    (tmp_path / "Dockerfile").write_text("FROM swarmpy/hello:1\nENV MADE=here\n")
    stack = tmp_path / "stack.yaml"
    stack.write_text("services: {web: {build: ., stop_grace_period: 1s, deploy: {mode: global}}}")
    deploy = ("stack", "deploy", "-c", str(stack), "shop")

    current_cli = Cluster(cluster.hosts)
    refused = current_cli.swarmpy(manager, "image", "push", "swarmpy/hello:1", check=False)
    assert refused.returncode == 1
    assert "older version" in refused.stderr
    assert "exists only on this host's engine" in current_cli.swarmpy(manager, *deploy).stderr

    cluster.upgrade(manager)
    until(lambda: cluster.all_ready(manager), WAIT_S, "the manager is ready")
    assert "pushed shop-web:" in cluster.swarmpy(manager, *deploy).stderr

    cluster.join(worker, "worker")
    until(
        lambda: (
            "upgrade-swarmpy-on-this-node"
            in str(cluster.json(manager, "service", "ps", "shop_web"))
        ),
        WAIT_S,
        "the old worker rejects its task",
    )
    assert (
        "older version" in cluster.swarmpy(manager, "image", "push", "shop-web", check=False).stderr
    )

    cluster.upgrade(worker)
    until(lambda: worker.address in cluster.running_on(manager, "shop_web"), 120, "it runs there")
