"""Writes the golden file of the current access log format. Never regenerate an old one."""

import tempfile
from pathlib import Path

from swarmpy.ingress.log_files import FORMAT, LogFiles
from swarmpy.pb.ingress_local_pb2 import IngressRequest

AT_MS = 1_800_000_000_000
ENTRIES = [
    IngressRequest(
        at_ms=AT_MS, id="a-1", client="192.0.2.1", method="GET", url="http://shop.example/é?q=***",
        status=503, took_s=0.25, bytes_in=1, bytes_out=2, route="shop_web", route_id="r1",
        upstream="t1:80", tries=2, cause="no task", refusal="no_task",
    ),
    IngressRequest(at_ms=AT_MS + 1, route_id="r1", dropped=7),
]  # fmt: skip
GOLDEN = Path(__file__).parent / "golden"

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        LogFiles(Path(directory)).append(ENTRIES, AT_MS)
        [written] = Path(directory, FORMAT).iterdir()
        (GOLDEN / FORMAT).mkdir(parents=True)
        (GOLDEN / FORMAT / written.name).write_bytes(written.read_bytes())
