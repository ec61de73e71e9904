"""kubectl sends a workload before everything that it refers to, and later deletes all of that."""

import socket

import pytest
import yaml

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import local_swarm
from tests.kubernetes.controllers import cluster as k
from tests.support.urls import read_url

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]


def answers(address):
    try:
        read_url(f"http://{address}/", timeout_s=5)
    except OSError:
        return False
    return True


def test_a_workload_waits_for_its_references_and_outlives_them(tmp_path):
    (disk := tmp_path / "disk").mkdir()
    (disk / "note").write_text("kept")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    web = k.mounting("data")
    container = web["spec"]["template"]["spec"]["containers"][0]
    container |= {"image": "swarmpy/hello:1", "envFrom": [{"secretRef": {"name": "db"}}]}
    service = k.service()
    service["spec"] |= {"type": "LoadBalancer", "ports": [{"port": port, "targetPort": 80}]}
    volume = k.volume(storageClassName="manual", hostPath={"path": str(disk)})
    references = yaml.safe_dump_all(
        [k.claim(storageClassName="manual"), volume, k.secret(), k.budget(), service]
    )
    with local_swarm(workers=0) as swarm:
        address = f"{swarm.nodes[0].address}:{port}"
        kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), write_kubeconfig(swarm, tmp_path))
        kubectl("config", "set-context", "--current", f"--namespace={k.NAMESPACE}")
        kubectl("apply", "-f", "-", stdin=yaml.safe_dump(web))
        assert 'secret "db" not found' in kubectl("describe", "deployment/web")

        kubectl("apply", "-f", "-", stdin=references)
        until(lambda: answers(address), 120, "the Service answers")
        kubectl("rollout", "status", "deployment/web", "--timeout=120s")
        until(lambda: len(kubectl.json("get", "pods")["items"]) == 1, 120, "one pod is left")
        pod = kubectl("get", "pods", "-o", "name").strip()
        show = ("exec", pod, "--", "sh", "-c", "echo $password $(cat /d/note)")
        assert kubectl(*show) == "one kept\n"
        assert kubectl.json("get", "pvc/data")["spec"]["volumeName"] == "disk"

        kubectl("delete", "--wait=false", "-f", "-", stdin=references)
        until(lambda: not answers(address), 60, "the Service is gone")
        assert "deletionTimestamp" in kubectl.json("get", "pvc/data")["metadata"]
        assert kubectl(*show) == "one kept\n"

        kubectl("delete", "deployment/web")
        until(lambda: not kubectl.json("get", "pvc")["items"], 120, "the claim is gone")
    assert (disk / "note").read_text() == "kept"
