"""Write the golden files of volume rows that do not exist yet. Never regenerate one."""

from pathlib import Path

from swarmpy.pb import volume_move_pb2 as pb
from swarmpy.pb.objects_pb2 import (
    RECLAIM_POLICY_DELETE,
    RECLAIM_POLICY_RETAIN,
    VOLUME_BINDING_BOUND,
    VOLUME_BINDING_PER_NODE,
    ClaimState,
    Volume,
)
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from swarmpy.pb.transaction_pb2 import Changes

VOLUME_ROWS = Path(__file__).parent / "golden" / "volume-rows-format-1.pb"
BOUND_VOLUME_ROWS = VOLUME_ROWS.with_name("volume-rows-format-2.pb")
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

# Every field of the binding, the identity and the claim.
BOUND_ROWS = [
    Volume(
        id="v1",
        spec=VolumeSpec(name="shop_data"),
        node_ids=["n1"],
        binding=VOLUME_BINDING_BOUND,
        engine_name="shop_data",
        implicit=True,
        identity="i1",
        missing="its node has other data",
        found_identities={"n1": "i2"},
        copies=[pb.VolumeCopy(node_id="n2", identity="i3", in_place=True)],
    ),
    Volume(id="v2", spec=VolumeSpec(name="cache"), binding=VOLUME_BINDING_PER_NODE),
    Volume(
        id="v3",
        spec=VolumeSpec(name="spool", per_node=True),
        claim=ClaimState(reclaim_policy=RECLAIM_POLICY_DELETE),
    ),
    Volume(
        id="v4",
        spec=VolumeSpec(name="claim", scope=VOLUME_SCOPE_PINNED),
        claim=ClaimState(
            reclaim_policy=RECLAIM_POLICY_RETAIN,
            released=True,
            constraints=["node.hostname==one"],
            storage_class="local",
            has_claim_ref=True,
            awaits_binding=True,
        ),
    ),
]

DERIVED_VOLUME_ROWS = VOLUME_ROWS.with_name("volume-rows-format-3.pb")
DERIVED_ROWS = [
    Volume(
        id="v1",
        spec=VolumeSpec(name="/srv/db", options={"device": "/srv/db"}),
        node_ids=["n1"],
        binding="VOLUME_BINDING_BOUND",
        host_path={
            "path": "/srv/db",
            "users": [
                {"workload": "s_db", "source": "/srv/db/a", "constraints": ["a==b"], "local": True}
            ],
            "stack": "s",
            "hostname": "one",
            "unverified": True,
        },
    ),
    *(
        Volume(
            id=flag,
            engine_name="ab" * 32,
            anonymous={
                "stack": "s",
                "workload": "s_db",
                "slot": 2,
                "target": "/data",
                "task_id": "t1",
                "task_sequence": 7,
                flag: True,
            },
        )
        for flag in ("superseded", "optional", "stranded", "disposable", "empty", "mounted")
    ),
    Volume(id="v2", binding="VOLUME_BINDING_SHARED"),
    Volume(id="v3", binding="VOLUME_BINDING_DISPOSABLE"),
]

if __name__ == "__main__":
    for path, rows in (
        (VOLUME_ROWS, ROWS),
        (BOUND_VOLUME_ROWS, BOUND_ROWS),
        (DERIVED_VOLUME_ROWS, DERIVED_ROWS),
    ):
        if not path.exists():
            path.write_bytes(Changes(volume=rows).SerializeToString())
