"""A bare service has one task per version, which is never replaced."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.model.task import is_live
from swarmpy.pb.specs_pb2 import BareMode
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from tests.core.toy_cluster import ToyCluster
from tests.support.builders import service_spec, task_spec
from tests.support.examples import examples

DISRUPTIONS = st.lists(st.sampled_from(["kill", "drain", "crash", "revive", "update"]), max_size=8)


@pytest.mark.slow
@given(disruptions=DISRUPTIONS)
@settings(max_examples=examples(60), deadline=None)
def test_each_version_has_one_task_and_at_most_one_runs_under_random_disruptions(
    disruptions: list[str],
) -> None:
    def one_runs(cluster: ToyCluster) -> None:
        assert len(cluster.running()) <= 1

    cluster, versions = ToyCluster(on_commit=one_runs), 1
    spec = service_spec("pod", task=task_spec("pod:1"))
    spec.bare.CopyFrom(BareMode())
    cluster.deploy(spec)
    cluster.settle(10_000)
    for disruption in disruptions:
        lives = [task for task in cluster.tasks() if is_live(task)]
        match disruption:
            case "kill" if cluster.running():
                cluster.kill(cluster.running()[0])
            case "drain" if lives:
                with cluster.node(lives[0].node_id) as row:
                    row.spec.availability = AVAILABILITY_DRAIN
            case "crash" if lives:
                cluster.crash(lives[0].node_id)
            case "revive":
                for node in list(cluster.view.nodes):
                    cluster.revive(node.id)
            case "update":
                versions += 1
                spec.task.containers[0].image = f"pod:{versions}"
                cluster.deploy(spec)
            case _:
                pass  # there is no task to disrupt
        cluster.settle(10_000)
        assert len(cluster.tasks()) <= versions
