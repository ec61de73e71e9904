"""Traffic that bypasses the ingress stays with the old tasks during a canary."""

import pytest

from swarmpy.core.network.routing import LocalNode, routing_table
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network

ADDRESSES = {"old": "10.48.0.2", "new": "10.48.0.3"}
HERE = LocalNode("n1", {"net": Network(id="net", subnet="10.48.0.0/24")})


@pytest.mark.parametrize(
    ("ready", "canary", "expected"),
    [
        (["old", "new"], None, ["new", "old"]),
        (["old", "new"], {"percent": 10, "old_task_ids": ["old"]}, ["old"]),
        (["new"], {"percent": 10, "old_task_ids": ["old"]}, ["new"]),
    ],
    ids=["no canary", "canary", "no old task is ready"],
)
def test_the_tasks_behind_a_virtual_ip_and_a_published_port(ready, canary, expected):
    backends = [{"task_id": task, "host": "10.0.0.1", "port": 30000} for task in ready]
    members = [
        {
            "task_id": task,
            "node_id": "n1",
            "addresses": [{"network_id": "net", "address": f"{ADDRESSES[task]}/24"}],
        }
        for task in ready
    ]
    service = ServiceEndpoints(
        id="web",
        frontends=[{"port": {"target": 80, "published": 8080}, "backends": backends}],
        networks=[{"network_id": "net", "virtual_address": "10.48.0.9"}],
        members=members,
        canary=canary,
    )
    table = routing_table([service], HERE)
    [behind_port], [behind_vip] = table.endpoints.values(), table.virtual.values()
    assert sorted(endpoint.task_id for endpoint in behind_port) == expected
    assert sorted(behind_vip) == sorted(ADDRESSES[task] for task in expected)
