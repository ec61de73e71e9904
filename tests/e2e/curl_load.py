"""HTTP load from curl that lasts as long as a block, with a new connection for each request."""

from __future__ import annotations

import subprocess
import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

CLIENTS = 4
BATCH = 500


@contextmanager
def no_failed_request(addresses: Sequence[str], at_least: int) -> Iterator[None]:
    """Send requests until the block has ended and `at_least` are sent. All must return 200."""
    has_ended = threading.Event()

    def send(address: str) -> None:
        argv = [
            *("curl", "-s", "--max-time", "10", "-o", "/dev/null", "-H", "Connection: close"),
            *("--rate", "200/s", "--fail-early", "-w", "%{http_code} %{errormsg}\n"),
            f"http://{address}/?[1-{BATCH}]",
        ]
        results: Counter[str] = Counter()
        while not has_ended.is_set() or results.total() * CLIENTS < at_least:
            batch = subprocess.run(argv, capture_output=True, text=True, check=False)
            results.update(batch.stdout.splitlines())
            assert results.keys() == {"200 "}, f"{address}: {results}"

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(send, addresses[n % len(addresses)]) for n in range(CLIENTS)]
        try:
            yield
        finally:
            has_ended.set()
    for client in clients:
        client.result()
