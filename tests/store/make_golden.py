"""Write the golden file of volume rows with a hold, a move and copies. Never regenerate one."""

from pathlib import Path

from swarmpy.pb import volume_move_pb2 as pb
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.transaction_pb2 import Changes

VOLUME_ROWS = Path(__file__).parent / "golden" / "volume-rows-format-1.pb"
PHASES = [
    pb.MOVE_PHASE_COPYING,
    pb.MOVE_PHASE_STOPPING,
    pb.MOVE_PHASE_SYNCING,
    pb.MOVE_PHASE_COMMITTING,
    pb.MOVE_PHASE_STARTING,
    pb.MOVE_PHASE_COMPLETED,
    pb.MOVE_PHASE_FAILED,
    pb.MOVE_PHASE_CANCELLED,
]
STATES = [pb.COPY_STATE_INCOMING, pb.COPY_STATE_KEPT, pb.COPY_STATE_OBSOLETE]


def _row(number: int, phase: pb.MovePhase.ValueType) -> Volume:
    """Every field of the hold, the move and the copies is set, so that each number is recorded."""
    return Volume(
        id=f"v{number}",
        version=7,
        spec=VolumeSpec(name=f"data{number}", scope=VOLUME_SCOPE_PINNED),
        node_ids=["n1"],
        hold=pb.VolumeHold(
            owner_id="h1",
            purpose="backup",
            expires_at_ms=1_700_000_020_000,
            node_id="n1",
            live=True,
        ),
        move=pb.VolumeMove(
            id="m1",
            volume_ids=[f"v{number}", "other"],
            volume_names=[f"data{number}", "logs"],
            source_node_id="n1",
            target_node_id="n2",
            phase=phase,
            phase_complete=True,
            started_at_ms=1_700_000_001_000,
            progressed_at_ms=1_700_000_004_000,
            stopped_at_ms=1_700_000_002_000,
            switched_at_ms=1_700_000_003_000,
            data_bytes=5 << 30,
            sent_bytes=6 << 30,
            interruptions=2,
            service_ids=["s1"],
            error="the target node is down",
            remedy="start it",
            error_class="Unavailable",
            source_hostname="one",
            target_hostname="two",
        ),
        copies=[
            pb.VolumeCopy(node_id="n2", hostname="two", move_id="m1", state=state, has_volume=True)
            for state in STATES
        ],
    )


ROWS = [_row(number, phase) for number, phase in enumerate(PHASES, 1)]

if __name__ == "__main__":
    with VOLUME_ROWS.open("xb") as file:
        file.write(Changes(volume=ROWS).SerializeToString())
