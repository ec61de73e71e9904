"""Writes the golden files of the current format. Run it once, as a module."""

from pathlib import Path

from swarmpy.agent.offline.files import FORMAT, AssignmentFiles
from swarmpy.pb.dispatcher_pb2 import Guard, OfflinePolicy, ServiceEndpoints, StoredAssignments
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.objects_pb2 import Config, RegistryCredential, Secret, Volume
from swarmpy.raft.storage.disk import LocalDisk
from tests.support.builders import seal

GOLDEN = Path(__file__).parent / "golden"
HEADER = StoredAssignments(
    format=1,
    task_ids=["t1", "t2"],
    replaced_task_ids=["t2"],
    policy=OfflinePolicy(stores_secrets=True, absent_nodes=[{"id": "n2", "version": 7}]),
    address="10.0.0.1",
    running_at_ms=1_800_000_000_000,
    has_peers=True,
)
ROWS = {
    "volumes": Volume(id="v", node_ids=["n1"]),
    "guards": Guard(id="g", limits_ingress=True),
    "service_endpoints": ServiceEndpoints(id="e", name="web"),
    "server_certificates": ServerCertificate(id="t", chain_pem=b"chain", key_pem=b"hidden key"),
    "registry_credentials": RegistryCredential(id="r", password=b"hidden login"),
    "configs": Config(id="c", spec={"data": b"setting"}),
    "secrets": Secret(id="s", spec={"data": b"hidden secret"}),
}
TABLES = {table: {row.id: row} for table, row in ROWS.items()}

if __name__ == "__main__":
    directory = GOLDEN / f"format-{FORMAT}"
    directory.mkdir()
    AssignmentFiles(LocalDisk(), directory, seal()).save(HEADER, TABLES)
