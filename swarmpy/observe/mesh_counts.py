"""The mesh routers' counters. The traffic process keeps them, and the daemon exports a copy."""

from __future__ import annotations

import threading
from typing import Final

CARRIED, REFUSED, OPEN = "carried", "no endpoint answered", "open"
COUNTS: Final = dict.fromkeys((CARRIED, REFUSED, OPEN), 0)
_LOCK: Final = threading.Lock()


def add(name: str, amount: int = 1) -> None:
    with _LOCK:
        COUNTS[name] += amount
