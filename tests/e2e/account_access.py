"""Creates an admin account on a loopback swarm and connects through gRPC or the Kubernetes API."""

import http.client
import ssl

from swarmpy import SyncClient

NAMESPACES = "/api/v1/namespaces"
ACCOUNT = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: admin, labels: {round: "%s"}}
"""


def apply_admin(swarm, label="1"):
    swarm.swarmpy(1, "kubectl", "apply", "-f", "-", stdin=ACCOUNT % label)


def create_admin(swarm):
    apply_admin(swarm)
    binding = ("--clusterrole=cluster-admin", "--serviceaccount=default:admin")
    swarm.swarmpy(1, "kubectl", "create", "clusterrolebinding", "admin", *binding)


def new_credential(swarm, name, number=1):
    path = swarm.root / f"{name}.pem"
    with SyncClient.connect(swarm.host(number)) as client:
        path.write_bytes(client.certify_account("default:admin").pem)
    return path


def grpc_client(swarm, number, credential):
    return SyncClient.connect(f"{swarm.address(number)}:2378", identity=credential)


def kubernetes_connection(swarm, number, credential, trusted=None):
    context = ssl.create_default_context(cafile=trusted or credential)
    context.check_hostname = False
    context.load_cert_chain(credential)
    return http.client.HTTPSConnection(swarm.address(number), 6443, context=context, timeout=60)


def get(connection, path=NAMESPACES):
    connection.request("GET", path)
    response = connection.getresponse()
    return response.status, response.read().decode()
