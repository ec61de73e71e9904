"""HTTP load from curl that lasts as long as a block, with a new connection for each request."""

import subprocess
import threading
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

BATCH = 500


@contextmanager
def no_failed_request(
    addresses: Sequence[str], at_least: int, enter: Sequence[str] = ()
) -> Iterator[None]:
    """Send requests until the block has ended and `at_least` are sent. All must return 200.

    Each address gets one client. `enter` is the command prefix that runs curl on a test host.
    """
    has_ended = threading.Event()

    def send(address: str) -> None:
        argv = [
            *enter,
            *("curl", "-s", "--max-time", "10", "-o", "/dev/null", "-H", "Connection: close"),
            *("--rate", "200/s", "--fail-early", "-w", "%{http_code} %{errormsg}\n"),
            f"http://{address}/?[1-{BATCH}]",
        ]
        results: Counter[str] = Counter()
        while not has_ended.is_set() or results.total() * len(addresses) < at_least:
            batch = subprocess.run(argv, capture_output=True, text=True, check=False)
            results.update(batch.stdout.splitlines())
            assert results.keys() == {"200 "}, f"{address}: {results}"

    with ThreadPoolExecutor(len(addresses)) as pool:
        clients = [pool.submit(send, address) for address in addresses]
        try:
            yield
        finally:
            has_ended.set()
    for client in clients:
        client.result()
