"""The mesh routers' counters. The traffic process keeps them, and the daemon exports a copy."""

import threading
import time
from typing import Final

CARRIED, REFUSED, OPEN = "carried", "no endpoint answered", "open"
CREATED_AT_S = "created"
COUNTS: Final = {CARRIED: 0, REFUSED: 0, OPEN: 0, CREATED_AT_S: int(time.time())}  # noqa: TID251
_LOCK: Final = threading.Lock()


def add(name: str, amount: int = 1) -> None:
    with _LOCK:
        COUNTS[name] += amount
