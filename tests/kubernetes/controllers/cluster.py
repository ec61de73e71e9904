"""A simulated swarm to which Kubernetes objects are written one at a time, and sample objects."""

import json

from swarmpy.core.model.task import should_run
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.pb.control_pb2 import KubernetesWrite
from tests.kubernetes.apiserver.simulated import SimulatedApi
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

NAMESPACE = "shop"
SETTLE_S = 6
CLUSTER_SCOPED = {"PersistentVolume", "StorageClass", "IngressClass", "PriorityClass"}


class Cluster:
    def __init__(self, swarm, client):
        self.swarm, self.client = swarm, client

    @property
    def view(self):
        return max(self.swarm.stores().values(), key=lambda store: store.index).view

    async def put(self, *objects, settle_s=SETTLE_S):
        for obj in objects:
            await self.client.write_kubernetes_objects([write_of(obj)])
        await self.swarm.run_for(settle_s)

    async def delete(self, *objects):
        for obj in objects:
            await self.client.write_kubernetes_objects([KubernetesWrite(**_key(obj), delete=True)])
        await self.swarm.run_for(SETTLE_S)

    def native(self, table, name):
        rows = self.view.table(table).by("name", f"{NAMESPACE}_{name}")
        return next((row for row in rows if not getattr(row, "removing", False)), None)

    def waiting(self):
        return {f"{r.kind}/{r.name}": r.waiting for r in self.view.kubernetes_objects if r.waiting}

    def pods(self, name=""):
        prefix = f"{NAMESPACE}_{name}"
        return {
            t.id for t in self.view.tasks if should_run(t) and t.service_name.startswith(prefix)
        }


def with_cluster(scenario, managers=1):
    """Return the result of `scenario(cluster)`."""

    async def main(_rng):
        async with Swarm(1, managers=managers, workers=1) as swarm:
            await swarm.run_for(5)
            client = SimulatedApi(swarm).client
            try:
                return await scenario(Cluster(swarm, client))
            finally:
                await client.close()

    return run(main, 1)


def write_of(obj):
    return KubernetesWrite(**_key(obj), json=json.dumps(apply_defaults(obj)).encode())


def _key(obj):
    return {
        "group": obj["apiVersion"].rpartition("/")[0],
        "kind": obj["kind"],
        "namespace": obj["metadata"].get("namespace", ""),
        "name": obj["metadata"]["name"],
    }


def new(api_version, kind, name, annotations=None, **fields):
    metadata = {"name": name} | ({} if kind in CLUSTER_SCOPED else {"namespace": NAMESPACE})
    metadata |= {"annotations": annotations} if annotations else {}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def pod_spec(container=None, **fields):
    return {"containers": [{"name": "c", "image": "hello:1", **(container or {})}], **fields}


def deployment(name="web", replicas=1, container=None, **pod):
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": pod_spec(container, **pod)}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return new("apps/v1", "Deployment", name, spec=spec)


def mounting(claim_name, name="web"):
    mounts = {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": claim_name}}]
    return deployment(name, container=mounts, volumes=volumes)


def claim(name="data", size="1Gi", **fields):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return new("v1", "PersistentVolumeClaim", name, spec=spec | fields)


def volume(name="disk", size="1Gi", **fields):
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": size},
        "hostPath": {"path": f"/srv/{name}"},
    }
    return new("v1", "PersistentVolume", name, spec=spec | fields)


def service(name="web", port=80):
    return new("v1", "Service", name, spec={"selector": {"app": name}, "ports": [{"port": port}]})


def autoscaler(name="web", most=5):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
    spec = {"scaleTargetRef": target, "maxReplicas": most}
    return new("autoscaling/v2", "HorizontalPodAutoscaler", name, spec=spec)


def budget(name="web"):
    spec = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": name}}}
    return new("policy/v1", "PodDisruptionBudget", name, spec=spec)


def ingress(annotations=None, **fields):
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    spec = {"rules": [{"host": "shop.example", "http": {"paths": paths}}], **fields}
    return new("networking.k8s.io/v1", "Ingress", "web", annotations, spec=spec)


def secret(name="db", **values):
    return new("v1", "Secret", name, stringData=values or {"password": "one"})


def quota(**hard):
    return new("v1", "ResourceQuota", "quota", spec={"hard": hard})


def limit_range(**item):
    return new("v1", "LimitRange", "limits", spec={"limits": [{"type": "Container", **item}]})
