"""`kubectl cluster-info`: display the addresses of the managers."""

from swarmpy import SyncClient
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines

app = verb()


@app.command(cls=Verb)
def cluster_info() -> None:
    """Display the addresses of the managers."""
    with SyncClient.connect() as client:
        response = client.nodes()
    managers = [node for node in response.nodes if node.HasField("manager")]
    for node in sorted(managers, key=lambda node: node.id != response.leader_id):
        role = "Control plane" if node.id == response.leader_id else "Another manager"
        name, address = node.description.hostname, node.manager.api_address
        write_lines([f"{role} is running at {address} ({name})"])
