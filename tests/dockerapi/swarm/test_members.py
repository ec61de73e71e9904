"""What the Docker CLI does for an account that has the role edit in one namespace."""

import pytest

from swarmpy.dockerapi.swarm import networks
from swarmpy.errors import PermissionDenied
from tests.dockerapi.swarm.api import Docker, service, simulated
from tests.kubernetes.apiserver.simulated import SimulatedApi
from tests.manager.tenants import SETUP, manifest

IN_A = {"com.docker.stack.namespace": "a"}
DEPLOYMENT = """
kind: Deployment
apiVersion: apps/v1
metadata: {name: api, namespace: a}
spec:
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec: {containers: [{name: c, image: hello}]}
"""


def network(name):
    return {"Name": name, "Driver": "overlay", "Labels": IN_A}


@simulated
async def test_a_member_deploys_scales_and_removes_a_stack(docker, api):
    await docker.client.apply_objects(manifest(SETUP, DEPLOYMENT))
    async with SimulatedApi(api.swarm, api.store.view.accounts.resolve("a_ed").id).client as client:
        docker = Docker(client)
        await networks.create_network(client, network("a_default"))
        secret = await docker.create({"Name": "a_pw", "Data": "eA==", "Labels": IN_A}, "secrets")
        file = {"SecretID": secret["ID"], "SecretName": "a_pw", "File": {"Name": "pw"}}
        mount = {
            "Type": "volume",
            "Source": "a_db",
            "Target": "/db",
            "ReadOnly": True,
            "VolumeOptions": {"Labels": IN_A},
        }
        container = {"Secrets": [file], "Mounts": [mount]}
        task = {"Networks": [{"Target": "a_default"}]}
        await docker.create(service("a_web", container=container, task=task, Labels=IN_A))
        await docker.create(service("a_tool"))

        for name in ("a_web", "a_api"):  # a Deployment is on the network `pods`
            scaled = await docker.update(
                name, lambda spec: spec["Mode"]["Replicated"].update(Replicas=2)
            )
            assert scaled[0] == 200, scaled
        await api.swarm.run_for(15)
        listed = await docker.get("/services", status="true")
        running = {row["Spec"]["Name"]: row["ServiceStatus"]["RunningTasks"] for row in listed}
        assert running == {"a_api": 2, "a_tool": 1, "a_web": 2}
        assert [row["Status"]["State"] for row in await docker.get("/nodes")] == ["ready"] * 3

        for name in ("b_default", "default2"):
            with pytest.raises(PermissionDenied):
                await networks.create_network(client, network(name))
        assert (await docker("POST", "/services/create", service("b_x", Labels=IN_A)))[0] == 403
        assert (await docker("DELETE", "/services/a_web"))[0] == 200
        assert (await docker("DELETE", "/secrets/a_pw"))[0] == 204
        await networks.remove_network(client, "a_default")
        assert [row["Name"] for row in await networks.list_networks(client, {}, (1, 52))] == [
            "pods"
        ]
