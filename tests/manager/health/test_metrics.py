"""The metrics and scrape targets that a manager derives from its state."""

import shutil
import subprocess

import pytest
import yaml

from swarmpy.errors import PermissionDenied
from swarmpy.manager.health.exporter import ManagerExporter, scrape_targets
from swarmpy.manager.health.metrics import RestartCounter, cluster_metrics
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manifest.load import load_stack
from swarmpy.pb.monitoring_pb2 import AuthorizeScrapeRequest
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, ROLLOUT_STATE_ROLLING_BACK
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN
from swarmpy.rpc.peer import account_peer
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.health.states import (
    DAY,
    MINUTE,
    NOW,
    changed,
    cron_job,
    run,
    snapshot,
    task,
    web,
)
from tests.manager.one_manager import leader_context, put, worker
from tests.support import builders as b
from tests.support.monitoring_example import EXAMPLE, rules


def samples(metrics):
    found = [
        ((sample.name.removeprefix("swarmpy_"), *sample.labels.values()), sample.value)
        for family in metrics
        for sample in family.samples
    ]
    assert len(dict(found)) == len(found), "Prometheus rejects duplicate series"
    return dict(found)


def test_the_leader_exports_services_nodes_cron_jobs_and_certificates():
    state = snapshot(
        nodes=[b.node("n1"), b.node("n2", state=NODE_STATE_DOWN)],
        services=[
            web(3, rollout={"state": ROLLOUT_STATE_ROLLING_BACK}),
            run(1, JOB_STATE_COMPLETE),
            run(2, JOB_STATE_FAILED),
            run(3, JOB_STATE_FAILED, cron_job_id=""),
        ],
        tasks=[task(1, previous={"restarts": 2}), task(2), task(3, on="n2")],
        cron_jobs=[cron_job()],
    )
    found = samples(cluster_metrics(state, RestartCounter()))
    expected = {
        ("service_replicas_desired", "default", "web"): 3,
        ("service_replicas_ready", "default", "web"): 2,
        ("service_restarts_total", "default", "web"): 2,
        ("service_rollout_state", "default", "web", "rolling-back"): 1,
        ("job_state", "default", "nightly-3", "failed"): 1,
        ("node_ready", "n1", "n1"): 1,
        ("node_ready", "n2", "n2"): 0,
        ("node_info", "n2", "n2", "worker", "down", "active", ""): 1,
        ("cron_job_last_run_failed", "default", "nightly"): 1,
        ("cron_job_last_success_timestamp_seconds", "default", "nightly"): (
            (NOW - DAY + MINUTE) / 1000 + 1
        ),
        ("certificate_expiry_timestamp_seconds", "ca", "cluster-ca"): (NOW + 7300 * DAY) / 1000,
        ("health_problem", "critical", "NodeDown", "node", "", "n2"): 1,
    }
    assert {key: found.get(key) for key in expected} == expected
    assert not [key for key in found if "nightly-1" in key or "nightly-2" in key]


def test_the_restart_counter_does_not_drop_when_slots_are_updated_or_removed():
    counter = RestartCounter()

    def total(*restarts):
        tasks = [task(slot, previous={"restarts": n}) for slot, n in enumerate(restarts, 1)]
        view = snapshot(services=[web()], tasks=tasks).view
        return counter.update(list(map(service_lookup(view).replicas_of, view.services)))["s1"]

    assert [total(3, 4), total(3, 5), total(0, 5), total(1), total(1, 0)] == [7, 8, 8, 9, 9]


async def test_a_manager_that_is_not_the_leader_exports_only_its_view_of_raft():
    quorum = FakeQuorum()
    exporter = ManagerExporter(await leader_context(quorum=quorum))
    assert "node_info" in {key[0] for key in samples(exporter.metrics())}
    quorum.set_leader(None)
    found = samples(exporter.metrics())
    assert (found["raft_is_leader",], found["raft_has_leader",]) == (0, 0)
    assert all(name.startswith("raft_") for name, *_ in found)


async def test_a_commit_during_a_scrape_does_not_change_its_result():
    ctx = await leader_context()
    metrics = ManagerExporter(ctx).metrics()
    await put(ctx.store, nodes=[b.node("late")])
    assert [key[1] for key in samples(metrics) if key[0] == "node_ready"] == ["m1"]


@pytest.mark.parametrize("peer", [worker("removed"), account_peer("a1", "c1")])
async def test_only_members_may_request_an_authorization(peer):
    exporter = ManagerExporter(await leader_context())
    with pytest.raises(PermissionDenied, match="node"):
        await exporter.authorize_scrape(peer, AuthorizeScrapeRequest())


def test_targets_include_down_nodes_and_have_unique_instances():
    def node(node_id, hostname, address, **fields):
        description = {"hostname": hostname, "metrics_address": address}
        return changed(b.node(node_id, **fields), description=description)

    nodes = [node("1", "a", "h1:1"), node("2", "a", "h2:1"), node("3", "off", "")]
    nodes.append(node("4", "b", "h4:1", state=NODE_STATE_DOWN))
    found = [(group["labels"]["instance"], *group["targets"]) for group in scrape_targets(nodes)]
    assert found == [("a-1", "h1:1"), ("a-2", "h2:1"), ("b", "h4:1")]


@pytest.mark.system
def test_every_alert_rule_fires_in_its_promtool_test():
    if not shutil.which("promtool"):
        pytest.skip("promtool is not installed: run scripts/install-test-tools")
    argv = ["promtool", "test", "rules", "alerts_test.yml"]
    result = subprocess.run(argv, cwd=EXAMPLE, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    tests = yaml.safe_load((EXAMPLE / "alerts_test.yml").read_text())["tests"]
    fired = {
        one["alertname"] for test in tests for one in test["alert_rule_test"] if one["exp_alerts"]
    }
    assert fired == {rule["alert"] for rule in rules()}


def test_the_example_stack_loads_without_warnings(tmp_path):
    directory = shutil.copytree(EXAMPLE, tmp_path / "monitoring")
    (directory / "prometheus.pem").write_text("identity")
    environment = {"GRAFANA_PASSWORD": "x"}
    loaded = load_stack([directory / "stack.yaml"], name="m", environment=environment)
    assert {service.name for service in loaded.spec.services} == {"m_prometheus", "m_grafana"}
    assert not loaded.warnings
