"""Connects to an address repeatedly from a network namespace and records the results."""

import contextlib
import ctypes
import os
import select
import socket
import threading
import time
from dataclasses import dataclass
from typing import Final

PAUSE_S: Final = 0.005
ATTEMPT_TIMEOUT_S: Final = 0.1
"""Timeout of one attempt. It is short because a later attempt may succeed sooner."""
TIMEOUT_S: Final = 30.0
LOST_S: Final = 0.9
"""A slower connection lost its first SYN, which the kernel retransmits after a second."""
CLONE_NEWNET: Final = 0x40000000
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def now_s() -> float:
    """Return the time since boot, which matches /proc/uptime in containers."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@dataclass(frozen=True, slots=True)
class ProbeTarget:
    """A source namespace and the address to probe from it."""

    host: str
    path: str
    """The path to the tasks: virtual IP or published port."""
    namespace: str
    """Path of the network namespace."""
    address: str
    port: int

    def enter(self) -> None:
        """Move the calling thread into the namespace."""
        file = os.open(self.namespace, os.O_RDONLY)
        try:
            if _LIBC.setns(file, CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), f"setns {self.namespace}")
        finally:
            os.close(file)

    def page(self) -> str:
        """Return the page that a server shows. Raises OSError when none comes in time."""
        with socket.create_connection((self.address, self.port), ATTEMPT_TIMEOUT_S) as sock:
            sock.sendall(b"GET / HTTP/1.0\r\n\r\n")
            response = b"".join(iter(lambda: sock.recv(4096), b"")).decode()
        return response.partition("\r\n\r\n")[2]


def first_page(target: ProbeTarget) -> tuple[float, str]:
    """Return when the first page came, and the page."""
    target.enter()
    give_up_at = now_s() + TIMEOUT_S
    while now_s() < give_up_at:
        with contextlib.suppress(OSError):
            if page := target.page():
                return now_s(), page
        time.sleep(PAUSE_S)
    raise TimeoutError(f"no response within {TIMEOUT_S:g} s: {target}")


def until_refused(target: ProbeTarget) -> None:
    """Return once connections are refused."""
    target.enter()
    while True:
        try:
            target.page()
        except ConnectionRefusedError:
            return
        except OSError:
            pass
        time.sleep(PAUSE_S)


def last_lost(target: ProbeTarget, stop: threading.Event) -> float:
    """Return the start time of the last lost connection; 0 if there was none."""
    target.enter()
    calls = Attempts()
    while not stop.is_set():
        calls.begin(target)
        calls.settle(0)
        time.sleep(2 * PAUSE_S)
    give_up_at = now_s() + LOST_S
    while calls.waiting and now_s() < give_up_at:
        calls.settle(100)
    return max([calls.lost_s, *(began_s for began_s, _ in calls.waiting.values())])


class Attempts:
    """Concurrent non-blocking connection attempts."""

    def __init__(self) -> None:
        self.waiting: dict[int, tuple[float, socket.socket]] = {}
        """File descriptor -> start time and socket."""
        self.lost_s = 0.0
        """Start time of the last lost connection."""
        self._poll = select.poll()

    def begin(self, target: ProbeTarget) -> None:
        sock = socket.socket()
        sock.setblocking(False)
        self.waiting[sock.fileno()] = now_s(), sock
        sock.connect_ex((target.address, target.port))
        self._poll.register(sock, select.POLLOUT)

    def settle(self, timeout_ms: int) -> None:
        """Close finished attempts and record those that took too long."""
        for number, _ in self._poll.poll(timeout_ms):
            began_s, sock = self.waiting.pop(number)
            self._poll.unregister(number)
            if now_s() - began_s > LOST_S:
                self.lost_s = max(self.lost_s, began_s)
            sock.close()
