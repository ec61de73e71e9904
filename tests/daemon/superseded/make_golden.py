"""Write the golden `recoveries.pb` of format 1. Never regenerate a released format."""

from pathlib import Path

from swarmpy.daemon.superseded.record import RecoveryRecord
from swarmpy.pb.recovery_pb2 import SwarmHistory
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.recovery_proof import attest
from tests.daemon.superseded.swarm import PEERS, identity, proof

GOLDEN_DIR = Path(__file__).parents[1] / "golden"

if __name__ == "__main__":
    record = RecoveryRecord(LocalDisk(), GOLDEN_DIR)
    record.follow(SwarmHistory(proofs=[proof("r1", "a")], peers=PEERS), identity("a"))
    record.add(attest(identity("b"), proof("r2", "b", previous_id="r1")))
    record.save()
