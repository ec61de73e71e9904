"""Which services wait for a node that is down, and which return to it."""

import pytest

from swarmpy.core.orchestrator.node_wait import node_wait_ms
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import CronJob, Service
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, ServiceSpec
from tests.core.toy_cluster import ToyCluster
from tests.support.builders import service_spec

SINGLE = {"replicated": {"replicas": 1}}
JOB = {"replicated_job": {"completions": 1}}
DOCKER = {"docker": {}}
KUBERNETES = {"task": {"pod": {}}}
FORBID = CronJob(spec={"concurrency_policy": CONCURRENCY_POLICY_FORBID})


@pytest.mark.parametrize(
    ("spec", "cron_job", "wait_ms"),
    [
        (SINGLE, None, 60_000),
        (SINGLE | DOCKER, None, 0),
        (SINGLE | KUBERNETES, None, 0),
        ({"replicated": {"replicas": 2}}, None, 0),
        ({"replicated": {"replicas": 2}, "wait_for_node_s": 5}, None, 5000),
        (JOB, None, 0),
        (JOB, CronJob(), 0),
        (JOB, FORBID, 60_000),
        (JOB | KUBERNETES, FORBID, 0),
    ],
)
def test_the_length_of_the_wait(spec, cron_job, wait_ms):
    service = Service(stack_id="shop", spec=spec)
    assert node_wait_ms(service, (), cron_job, has_dependents=False) == wait_ms


@pytest.mark.parametrize("fields", [{"wait_for_node_s": -1}, {"wait_for_node_s": 5, "global": {}}])
def test_a_wait_that_cannot_apply_is_rejected(fields):
    spec = service_spec("web")
    spec.MergeFrom(ServiceSpec(**fields))
    with pytest.raises(InvalidInput, match="wait_for_node"):
        validate_service(spec)


@pytest.mark.parametrize(
    ("fields", "node_count", "returns"),
    [({}, 2, True), ({}, 3, False), (DOCKER, 2, False), (KUBERNETES, 2, False)],
)
def test_a_replica_returns_only_if_it_shares_a_node_and_its_client_expects_that(
    fields, node_count, returns
):
    cluster = ToyCluster(node_count)
    spec = service_spec("web", replicas=2)
    spec.MergeFrom(ServiceSpec(**fields))
    cluster.deploy(spec)
    cluster.settle()
    cluster.crash("n1")
    cluster.settle()
    cluster.revive("n1")
    cluster.settle()
    assert len(cluster.running()) == 2
    assert any(task.node_id == "n1" for task in cluster.running()) == returns
