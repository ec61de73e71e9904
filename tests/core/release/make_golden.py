"""Writes the golden file of a stack's record: `python -m tests.core.release.make_golden`."""

from pathlib import Path

from swarmpy.pb.objects_pb2 import REVISION_KIND_COMMAND, REVISION_OUTCOME_RECORDED, StackRevision
from tests.support.builders import service_spec, task_spec

GOLDEN = Path(__file__).with_name("golden") / "stack-record-1.pb"

if __name__ == "__main__":
    record = StackRevision(
        id="r4",
        stack_id="s1",
        number=4,
        previous_release=2,
        kind=REVISION_KIND_COMMAND,
        outcome=REVISION_OUTCOME_RECORDED,
        reason="stopped shop_web",
        deployed_by="ann",
        spec={
            "name": "shop",
            "source": "image: web:${TAG}",
            "services": [service_spec("shop_web", replicas=3, task=task_spec("web:1"))],
        },
        spec_versions={"shop_web": 2},
        stopped_names=["shop_web"],
        stored_values={"values": {"TAG": "1"}},
    )
    GOLDEN.parent.mkdir(exist_ok=True)
    with GOLDEN.open("xb") as file:
        file.write(record.SerializeToString(deterministic=True))
