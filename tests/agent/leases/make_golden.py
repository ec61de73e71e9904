"""Write the golden file of format 1 for a node's leases. Never regenerate a released format."""

from pathlib import Path

from swarmpy.agent.storage.leases.node import encode
from swarmpy.pb.leases_pb2 import LeaseGrant, StoredLeases, WitnessedLease
from swarmpy.pb.standby_pb2 import LeaseTerms

GOLDEN = Path(__file__).parent / "golden" / "leases-1"
WITH_CHECKSUM = GOLDEN.with_name("leases-1-checksum")
HELD = LeaseTerms(id="l1", epoch=2, source_node_id="a", standby_node_id="b", failover_after_s=60)
OTHER = LeaseTerms(id="l2", epoch=1, source_node_id="c", standby_node_id="a", failover_after_s=20)
LEASES = StoredLeases(
    format=1,
    held=[LeaseGrant(volume_id="v1", terms=HELD, standby_address="10.0.0.2:7950")],
    witnessed=[WitnessedLease(terms=OTHER, revoked_by="move1")],
)

if __name__ == "__main__":
    GOLDEN.write_bytes(LEASES.SerializeToString())
    WITH_CHECKSUM.write_bytes(encode(LEASES))
