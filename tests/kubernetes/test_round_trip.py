"""The output of `get -o yaml` is a valid manifest for the same object."""

import json

import pytest

from swarmpy.core.model.requests import reservations_of
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.pods.pod_spec import pod_spec
from tests.cli.kubectl.sample import sample_cache

CREATED_BY_THE_SWARM = {
    "Node",
    "Event",
    "PersistentVolume",
    "ControllerRevision",
    "Endpoints",
    "EndpointSlice",
}
REDACTED = {"Secret"}


def objects() -> list[Object]:
    swarm = ClusterView(sample_cache())
    excluded = CREATED_BY_THE_SWARM | REDACTED
    return [obj for kind in KINDS if kind.name not in excluded for obj in kind.objects(swarm)]


@pytest.mark.parametrize(
    "obj", objects(), ids=lambda obj: f"{obj['kind']}-{obj['metadata']['name']}"
)
def test_an_encoded_object_decodes_to_the_same_kind_and_name(obj: Object) -> None:
    [decoded] = load_objects([("it", json.dumps(obj))]).builder.objects
    assert (decoded.name, decoded.kind.partition(".")[0]) == (
        obj["metadata"]["name"],
        obj["kind"].lower(),
    )


def test_gpu_limits_become_node_reservations() -> None:
    spec = {
        "containers": [{"name": "a", "image": "b", "resources": {"limits": {"nvidia.com/gpu": 2}}}]
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec}
    loaded = load_objects([("it", json.dumps(pod))]).builder
    task = loaded.request().stacks[0].services[0].task
    assert reservations_of(task).generic == {"gpu": 2}
    [container] = pod_spec(task, [], str, runs_to_completion=False)["containers"]
    assert container["resources"] == {"limits": {"nvidia.com/gpu": "2"}}


def test_sctp_ports_round_trip() -> None:
    port = {"name": "s1ap", "containerPort": 36412, "protocol": "SCTP"}
    spec = {"containers": [{"name": "a", "image": "b", "ports": [port]}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec}
    service = load_objects([("it", json.dumps(pod))]).builder.request().stacks[0].services[0]
    [container] = pod_spec(service.task, service.endpoint.ports, str, runs_to_completion=False)[
        "containers"
    ]
    assert container["ports"] == [port]
