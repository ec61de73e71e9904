"""What `get -o yaml` prints is a manifest, and means what is there."""

from __future__ import annotations

import json

import pytest

from swarmpy.core.model.requests import reservations_of
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.pod_spec import pod_spec
from tests.cli.kubectl.sample import sample_picture

WRITTEN_BY_THE_SWARM = {"Node", "Event", "PersistentVolume"}
WITHOUT_CONTENT = {"Secret"}


def objects() -> list[Object]:
    swarm = Swarm(sample_picture())
    left_out = WRITTEN_BY_THE_SWARM | WITHOUT_CONTENT
    return [one for kind in KINDS if kind.name not in left_out for one in kind.objects(swarm)]


@pytest.mark.parametrize(
    "one", objects(), ids=lambda one: f"{one['kind']}-{one['metadata']['name']}"
)
def test_an_object_is_a_manifest_of_itself(one: Object) -> None:
    [read] = load_objects([("it", json.dumps(one))]).asked.objects
    assert (read.name, read.kind.partition(".")[0]) == (
        one["metadata"]["name"],
        one["kind"].lower(),
    )


def test_gpus_are_limits_reserved_of_a_node() -> None:
    asked = {
        "containers": [{"name": "a", "image": "b", "resources": {"limits": {"nvidia.com/gpu": 2}}}]
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": asked}
    loaded = load_objects([("it", json.dumps(pod))]).asked
    task = loaded.request().stacks[0].services[0].task
    assert reservations_of(task).generic == {"gpu": 2}
    [shown] = pod_spec(task, [], str, ends=False)["containers"]
    assert shown["resources"] == {"limits": {"nvidia.com/gpu": "2"}}


def test_ports_of_sctp_stay_so() -> None:
    port = {"name": "s1ap", "containerPort": 36412, "protocol": "SCTP"}
    asked = {"containers": [{"name": "a", "image": "b", "ports": [port]}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": asked}
    service = load_objects([("it", json.dumps(pod))]).asked.request().stacks[0].services[0]
    [shown] = pod_spec(service.task, service.endpoint.ports, str, ends=False)["containers"]
    assert shown["ports"] == [port]
