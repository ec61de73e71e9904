"""Two managers that store Kubernetes objects, and shorthands for writing and reading those."""

import asyncio
import json
from contextlib import aclosing, asynccontextmanager

import yaml

from swarmpy.core.model.kubernetes.kubernetes_object import object_of
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.pb.control_pb2 import KubernetesWrite
from tests.manager.tenants import tenants


@asynccontextmanager
async def migrated(audit_dir=None):
    async with tenants(audit_dir) as swarm:
        await swarm.managers.start_migration()
        yield swarm


async def until(swarm, condition):
    async with asyncio.timeout(3):
        await swarm.store.until(lambda _view: bool(condition()), ())


def parse(obj):
    return yaml.safe_load(obj) if isinstance(obj, str) else obj


def identity(obj):
    return {
        "group": obj["apiVersion"].rpartition("/")[0],
        "kind": obj["kind"],
        "namespace": obj["metadata"].get("namespace", ""),
        "name": obj["metadata"]["name"],
    }


def put(obj, **options):
    obj = parse(obj)
    return KubernetesWrite(
        **identity(obj), json=json.dumps(apply_defaults(obj)).encode(), **options
    )


def delete(obj, **options):
    return KubernetesWrite(**identity(parse(obj)), delete=True, **options)


async def write(client, *items, **options):
    """Send writes, or put objects, and return the results."""
    writes = [item if isinstance(item, KubernetesWrite) else put(item) for item in items]
    return (await client.write_kubernetes_objects(writes, **options)).results


def row(swarm, kind, name, namespace="a"):
    rows = swarm.store.view.kubernetes_objects.by("namespace", namespace)
    return next((one for one in rows if (one.kind, one.name) == (kind, name)), None)


def stored(swarm, kind, name, namespace="a"):
    return object_of(row(swarm, kind, name, namespace))


async def snapshot(client, tables=("kubernetes_objects",), **options):
    async with aclosing(client.watch(tables, **options)) as batches:
        return (await anext(batches)).rows


def new(api_version, kind, name, namespace="a", metadata=None, **fields):
    names = {"name": name, "namespace": namespace} if namespace else {"name": name}
    return {"apiVersion": api_version, "kind": kind, "metadata": names | (metadata or {}), **fields}


def config_map(name="settings", value="1", **options):
    return new("v1", "ConfigMap", name, data={"key": value}, **options)


def deployment(name="app", replicas=1, container=None, pod=None, **options):
    containers = [{"name": "c", "image": "hello:1", **(container or {})}]
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers, **(pod or {})}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return new("apps/v1", "Deployment", name, spec=spec, **options)


def using(kind, name):
    """Return container fields that take their environment from a ConfigMap or Secret."""
    return {"envFrom": [{f"{kind}Ref": {"name": name}}]}
