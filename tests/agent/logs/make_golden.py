"""Writes the golden files of the current format. Never run it again for a released version."""

from pathlib import Path

from swarmpy.agent.logs.file_format import VERSION, encode_block, encode_file
from swarmpy.pb.dispatcher_pb2 import LogLine
from swarmpy.pb.retained_logs_pb2 import LOG_GAP_REASON_EXPIRED, LogGap, LogGaps, LogOrigin

GOLDEN = Path(__file__).with_name("golden")
ORIGIN = LogOrigin(
    owner_id="k1",
    stack_id="k1",
    namespace="shop",
    service_id="s1",
    service_name="shop_web",
    workload="shop_web",
    task_id="t1",
    task_name="shop_web.2",
    slot=2,
    container="main",
    first_ms=1000,
    last_ms=3000,
)
LINES = [
    LogLine(at_ms=1000, data=b"started"),
    LogLine(at_ms=2000, data=b""),
    LogLine(at_ms=3000, stderr=True, data=b"failed \xff"),
]
GAP = LogGap(workload="shop_web", reason=LOG_GAP_REASON_EXPIRED, first_ms=1, last_ms=2)

if __name__ == "__main__":
    blocks = [encode_block(LINES[:2]), encode_block(LINES[2:])]
    with (GOLDEN / f"version-{VERSION}").open("xb") as file:
        file.write(encode_file(ORIGIN, blocks))
    (GOLDEN / f"gaps.v{VERSION}").write_bytes(LogGaps(gaps=[GAP]).SerializeToString())
