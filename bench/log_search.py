"""Searches logs through a one-node swarm's CLI, and compares that with zgrep on the same lines.

    scripts/bench log-search [--megabytes 1000] [--live-megabytes 50]

The retained files are generated. The log of the live container is written by that container.
"""

import argparse
import gzip
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil

from bench.report import row, title
from swarmpy import SyncClient
from swarmpy.agent.logs.directory import LogDirectory
from swarmpy.agent.logs.file_format import EncodedBlock, encode_block
from swarmpy.agent.logs.retainer import PART_BYTES
from swarmpy.core.container.logs.retention import origin_of
from swarmpy.pb.dispatcher_pb2 import LogLine
from swarmpy.pb.retained_logs_pb2 import LogOrigin
from swarmpy.raft.storage.disk import LocalDisk
from tests.e2e.cluster import until
from tests.e2e.local_swarm import LocalSwarm, local_swarm

MB = 1_000_000
LINES_PER_BLOCK = 1500
LIVE_LINE = "x" * 99
SEARCHES = (
    ("exact case", "Connection refused", "-F"),
    ("any case", "connection refused", "-iF"),
)


def _blocks(size_bytes: int) -> Iterator[list[LogLine]]:
    """Yield the lines of an access log, of which one in 15,000 is an error."""
    rng, at_ms, count = random.Random(1), int(time.time() * 1000) - 86_400_000, 0
    while size_bytes > 0:
        texts = [
            f"level=info request={rng.getrandbits(48):012x} method=GET "
            f"path=/api/orders/{rng.randrange(100_000)} status=200 took={rng.random():.4f}s"
            for _ in range(LINES_PER_BLOCK)
        ]
        if count % 10 == 0:
            texts[0] = f"level=error status=502 block={count} cause=Connection refused"
        size_bytes -= sum(map(len, texts)) + len(texts)
        at_ms, count = at_ms + 100, count + 1
        yield [LogLine(at_ms=at_ms, data=text.encode()) for text in texts]


def _generate(directory: LogDirectory, origin: LogOrigin, gzipped: Path, size_bytes: int) -> None:
    blocks: list[EncodedBlock] = []
    part = 0
    with gzip.open(gzipped, "wb", compresslevel=6) as file:
        for lines in _blocks(size_bytes):
            file.write(b"".join(line.data + b"\n" for line in lines))
            blocks.append(encode_block(lines))
            if sum(len(block.data) for block in blocks) >= PART_BYTES:
                directory.write(origin, part, blocks, int(time.time() * 1000))
                blocks, part = [], part + 1
    if blocks:
        directory.write(origin, part, blocks, int(time.time() * 1000))


def _watched(swarm: LocalSwarm, work: Callable[[], str]) -> tuple[str, float, str]:
    """Return the output and duration of `work`, and how the daemon did meanwhile."""
    daemon, done = psutil.Process(swarm.pid(1)), threading.Event()
    sizes, waits_s = [daemon.memory_info().rss], [0.0]

    def watch() -> None:
        with SyncClient.connect(swarm.host(1)) as client:
            client.nodes()
            while not done.wait(0.1):
                began_s = time.monotonic()
                client.nodes()
                waits_s.append(time.monotonic() - began_s)
                sizes.append(daemon.memory_info().rss)

    watcher = threading.Thread(target=watch)
    watcher.start()
    began_s = time.monotonic()
    try:
        output = work()
        took_s = time.monotonic() - began_s
    finally:
        done.set()
        watcher.join()
    growth_mb = (max(sizes) - sizes[0]) / MB
    return output, took_s, f"{growth_mb:+.0f} MB, slowest API call {max(waits_s) * 1000:.0f} ms"


def _create(swarm: LocalSwarm, name: str, script: str) -> None:
    swarm.must(
        *("service", "create", "--no-resolve-image", "--name", name),
        *("--log-driver", "json-file", "--log-opt", "max-size=10g", "--stop-grace-period", "0s"),
        *("--entrypoint", "sh", "swarmpy/hello:1", "-c", f"{script}; exec sleep 86400"),
    )


def _retained(swarm: LocalSwarm, megabytes: int) -> None:
    title(f"service logs --since --grep, {megabytes:,} MB of retained logs")
    _create(swarm, "old", "true")
    with SyncClient.connect(swarm.host(1)) as client:
        origin = origin_of(client.task("old.1"))
    origin.task_id = "removed"
    directory = LogDirectory(swarm.dir(1) / "retained-logs", LocalDisk(), lambda: 1 << 50)
    gzipped = swarm.root / "log.gz"
    _generate(directory, origin, gzipped, megabytes * MB)
    stored_mb = sum(file.size_bytes for file in directory.files(origin.owner_id)) / MB
    row("size", f"{stored_mb:.0f} MB, gzip {gzipped.stat().st_size / MB:.0f} MB")
    for name, text, zgrep_flags in SEARCHES:
        began_s = time.monotonic()
        expected = subprocess.check_output(["zgrep", zgrep_flags, text, gzipped], text=True)
        zgrep_s = time.monotonic() - began_s
        argv = ("service", "logs", "old", "--raw", "--since", "2d", "--grep", text)
        output, took_s, daemon = _watched(swarm, lambda argv=argv: swarm.must(*argv))
        assert output == expected, "the two found different lines"
        row(name, f"{took_s:.1f} s, zgrep {zgrep_s:.1f} s: {took_s / zgrep_s:.2f} times", "2 times")
        row(f"{name}: daemon", daemon)


def _live(swarm: LocalSwarm, megabytes: int) -> None:
    title(f"service logs --grep, {megabytes:,} MB in a running container")
    count = megabytes * MB // (len(LIVE_LINE) + 1)
    _create(swarm, "live", f"yes {LIVE_LINE} | head -n {count}; echo last")
    until(lambda: "last" in swarm.must("service", "logs", "live", "-n", "1"), 600, "it is written")
    argv = ("service", "logs", "live", "--raw", "--grep", "last")
    output, took_s, daemon = _watched(swarm, lambda: swarm.must(*argv))
    assert output == "last\n"
    row("fixed text", f"{took_s:.1f} s, {megabytes / took_s:.0f} MB/s")
    row("fixed text: daemon", daemon)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--live-megabytes", type=int, default=50)
    args = parser.parse_args()
    with local_swarm(workers=0) as swarm:
        _retained(swarm, args.megabytes)
        _live(swarm, args.live_megabytes)


if __name__ == "__main__":
    main()
