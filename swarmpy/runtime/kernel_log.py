"""Reads OOM kills from the kernel log, as the kubelet does.

Source: Linux, Documentation/ABI/testing/dev-kmsg.
"""

import os
import time
from collections.abc import Iterable, Iterator

KMSG = "/dev/kmsg"
RECORD_MAX_BYTES = 8192


def logged_oom_kill(container_id: str, within_s: float) -> bool:
    """Return whether the kernel logged an OOM kill in a container in the last `within_s` seconds.

    False proves nothing: the log is rate limited, and reading it can require root.
    """
    return has_oom_kill(_records(), container_id, time.monotonic() - within_s)


def has_oom_kill(records: Iterable[str], container_id: str, since_boot_s: float) -> bool:
    """Search records of the form `priority,sequence,microseconds,flags;message`."""
    for record in records:
        header, _, message = record.partition(";")
        victim_cgroup = message.partition("task_memcg=")[2].partition(",")[0]
        is_match = message.startswith("oom-kill:") and container_id in victim_cgroup
        if is_match and int(header.split(",")[2]) / 1e6 >= since_boot_s:
            return True
    return False


def _records() -> Iterator[str]:
    try:
        descriptor = os.open(KMSG, os.O_RDONLY | os.O_NONBLOCK)
    except OSError:
        return
    try:
        while True:
            try:
                record = os.read(descriptor, RECORD_MAX_BYTES)
            except BrokenPipeError:  # the record was overwritten; the next read continues
                continue
            except OSError:  # EAGAIN: the end of the log
                return
            if not record:
                return
            yield record.decode(errors="replace")
    finally:
        os.close(descriptor)
