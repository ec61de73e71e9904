"""Two managers with namespaces a and b, and an account that may edit a only."""

from contextlib import asynccontextmanager

import grpc
import yaml

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manager.kubernetes.derived import KIND_OF_TABLE
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.specs_pb2 import StackSpec
from tests.manager.two_managers import two_managers

SETUP = """
kind: ServiceAccount
apiVersion: v1
metadata: {name: ed, namespace: a}
---
kind: RoleBinding
apiVersion: rbac.authorization.k8s.io/v1
metadata: {name: ed, namespace: a}
roleRef: {kind: ClusterRole, name: edit}
subjects: [{kind: ServiceAccount, name: ed, namespace: a}]
---
kind: Secret
apiVersion: v1
metadata: {name: pw, namespace: b}
stringData: {pw: canary}
---
kind: ConfigMap
apiVersion: v1
metadata: {name: cfg, namespace: b}
data: {k: canary}
---
kind: PersistentVolumeClaim
apiVersion: v1
metadata: {name: data, namespace: b}
---
kind: Deployment
apiVersion: apps/v1
metadata: {name: web, namespace: b}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: hello}]}
---
kind: Service
apiVersion: v1
metadata: {name: web, namespace: b}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 8080, targetPort: 80}]}
---
kind: Ingress
apiVersion: networking.k8s.io/v1
metadata: {name: web, namespace: b}
spec:
  rules:
  - host: b.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}
"""  # noqa: E501


def manifest(*objects):
    """Return the request for Kubernetes objects, given as text or as dicts."""
    texts = [item if isinstance(item, str) else yaml.safe_dump(item) for item in objects]
    return load_objects([("test", "\n---\n".join(texts))]).builder.request()


def stack(name="a", **objects):
    return ApplyObjectsRequest(stacks=[StackSpec(name=name, **objects)])


def namespace(name, labels):
    return ApplyObjectsRequest(stacks=[StackSpec(name=name, labels=labels)], declared=[name])


class Tenants:
    """`admin` and `ed` are SDK clients of the follower, so every call is forwarded."""

    def __init__(self, managers, admin, ed):
        self.managers = managers
        self.store, self.admin, self.ed = managers.stores["m1"], admin, ed

    def specs(self):
        """Return what the stacks declare. Unlike the store's index, no controller changes it."""
        view = self.store.view
        found = {
            (table, row.id): row.spec.SerializeToString(deterministic=True)
            for table in KIND_OF_TABLE
            for row in view.table(table)
        }
        return found, {row.name for row in view.stacks}, {row.id for row in view.stack_revisions}

    def service(self, name):
        return self.store.view.services.resolve(name)

    async def bind(self, role, where=""):
        """Give ed a cluster role in a namespace, or everywhere."""
        binding = {"name": f"{where or 'all'}_{role}", "role": role}
        binding["users"] = ["system:serviceaccount:a:ed"]
        if where:
            await self.admin.apply_objects(stack(where, role_bindings=[binding]))
        else:
            await self.admin.apply_objects(ApplyObjectsRequest(role_bindings=[binding]))


@asynccontextmanager
async def tenants(audit_dir=None):
    async with two_managers(audit_dir=audit_dir) as managers:

        def client(*metadata):
            connection = Connection(
                [managers.addresses["m2"]], grpc.aio.insecure_channel, metadata=metadata
            )
            return Client(connection)

        async with client() as admin:
            await admin.apply_objects(manifest(SETUP))
            [account] = managers.stores["m1"].view.accounts
            async with client(("who", f"account:{account.id}")) as ed:
                yield Tenants(managers, admin, ed)
