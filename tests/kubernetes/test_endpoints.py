"""Endpoints and EndpointSlices follow the pods that a Service selects."""

from swarmpy.client.watch.cache import ObjectCache
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.endpoints import endpoint_slices, endpoints
from swarmpy.pb.objects_pb2 import LoadBalancer, Stack
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS, ENDPOINT_MODE_VIRTUAL_ADDRESS
from swarmpy.pb.types_pb2 import (
    PROTOCOL_TCP,
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.support import builders


def view(*pods, unready=False, headless=False):
    """Each pod is (stack id, state, desired state, the number of its port named http)."""
    cache = ObjectCache()
    tables = cache.tables
    tables["stacks"]["shop"] = Stack(id="shop", name="shop")
    balancer = LoadBalancer(id="b1", stack_id="shop", version=1)
    balancer.spec.name, balancer.spec.unready = "shop_web", unready
    balancer.spec.mode = ENDPOINT_MODE_DNS if headless else ENDPOINT_MODE_VIRTUAL_ADDRESS
    balancer.spec.networks.add(network="pods")
    balancer.spec.selector["app"] = "web"
    balancer.spec.ports.add(name="web", protocol=PROTOCOL_TCP, port=80, target_name="http")
    tables["load_balancers"]["b1"], tables["nodes"]["n1"] = balancer, builders.node("n1")
    for number, (stack, state, desired, port) in enumerate(pods, 1):
        service = builders.service(f"web{number}")
        service.stack_id = stack
        service.spec.task.labels["app"] = "web"
        task = builders.task(f"t{number}", of=service, slot=1, on="n1", state=state)
        task.desired_state, task.version = desired, 10 + number
        task.addresses.add(network_id="pods", address=f"10.244.0.{number}/16")
        task.ports.add(name="http", target=port)
        tables["stacks"][stack] = Stack(id=stack, name=stack)
        tables["services"][service.id], tables["tasks"][task.id] = service, task
    return ClusterView(cache, "shop")


READY = ("shop", TASK_STATE_RUNNING, TASK_STATE_RUNNING, 8080)
STARTING = ("shop", TASK_STATE_PREPARING, TASK_STATE_RUNNING, 8080)
STOPPING = ("shop", TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, 8080)
FAILED = ("shop", TASK_STATE_FAILED, TASK_STATE_RUNNING, 8080)
FOREIGN = ("blog", *READY[1:])


def test_each_pod_is_listed_by_its_state():
    swarm = view(READY, STARTING, STOPPING, FAILED, FOREIGN)
    [obj], [piece] = endpoints(swarm), endpoint_slices(swarm)
    [subset] = obj["subsets"]
    assert [address["ip"] for address in subset["addresses"]] == ["10.244.0.1"]
    assert [address["ip"] for address in subset["notReadyAddresses"]] == ["10.244.0.2"]
    assert subset["ports"] == piece["ports"] == [{"name": "web", "port": 8080, "protocol": "TCP"}]
    assert [entry["conditions"] for entry in piece["endpoints"]] == [
        {"ready": True, "serving": True, "terminating": False},
        {"ready": False, "serving": False, "terminating": False},
        {"ready": False, "serving": True, "terminating": True},
    ]
    assert piece["metadata"]["labels"]["kubernetes.io/service-name"] == "web"
    assert obj["metadata"]["resourceVersion"] == piece["metadata"]["resourceVersion"] == "14000000"


def test_a_service_can_publish_starting_pods_and_a_headless_one_also_stopping_pods():
    for headless, expected in ((False, ["10.244.0.1"]), (True, ["10.244.0.1", "10.244.0.2"])):
        [obj] = endpoints(view(STARTING, STOPPING, FAILED, unready=True, headless=headless))
        assert [address["ip"] for address in obj["subsets"][0]["addresses"]] == expected


def test_pods_with_different_numbers_for_a_named_port_get_separate_slices():
    slices = list(endpoint_slices(view(READY, (*READY[:3], 9090))))
    assert [piece["ports"][0]["port"] for piece in slices] == [8080, 9090]
    assert len({piece["metadata"]["name"] for piece in slices}) == 2


def test_a_service_without_pods_has_empty_endpoints():
    [obj], [piece] = endpoints(view(FAILED)), endpoint_slices(view(FAILED))
    assert ("subsets" in obj, piece["endpoints"]) == (False, [])
