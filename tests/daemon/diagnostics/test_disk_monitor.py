"""When a disk counts as slow or stalled, and that the log does not wait for it."""

import os
import threading

import pytest

from swarmpy.daemon.diagnostics.disk_monitor import DiskMonitor, write_probe
from swarmpy.observe.thread_log_writer import ThreadLogWriter


class TimedDisk:
    """A clock that passes only during writes, and notes the faults at the end of each."""

    def __init__(self, directory, durations_s):
        self._now_s, self._durations_s = 0.0, iter(durations_s)
        self.monitor = DiskMonitor(directory, self, self._write)
        self.faults_during_write = []
        for _ in durations_s:
            self.monitor.measure()

    def monotonic(self):
        return self._now_s

    def _write(self, _directory):
        self._now_s += next(self._durations_s)
        self.faults_during_write = self.monitor.faults()


@pytest.mark.parametrize(
    ("durations_s", "causes"),
    [
        ([0.01, 0.9, 0.9, 0.9], []),
        ([0.01, 9, 9], []),
        ([4, 4, 0.01, 4], []),
        ([2, 3, 4.2], ["is slow: a write has taken 4 s"]),
        ([4, 4, 4, 0.01], []),
        ([0.01, 0.01, 110], []),
    ],
)
def test_a_disk_is_slow_after_three_slow_writes_in_a_row(tmp_path, durations_s, causes):
    faults = TimedDisk(tmp_path, durations_s).monitor.faults()
    assert [one.cause.removeprefix(f"the disk of {tmp_path} ") for one in faults] == causes
    assert not any(one.blocks_tasks for one in faults)


def test_a_write_that_does_not_finish_is_a_stall(tmp_path):
    [fault] = TimedDisk(tmp_path, [0.01, 17]).faults_during_write
    assert (fault.reason, fault.blocks_tasks) == ("SlowDisk", True)
    assert fault.cause.endswith("is stalled: a write has taken 17 s")


def test_the_probe_leaves_no_file(tmp_path):
    write_probe(tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_a_log_that_cannot_be_written_blocks_nobody_and_keeps_its_order():
    read_end, write_end = os.pipe()
    lines = [str(number) * 50_000 for number in range(4)]  # more than a pipe holds
    with os.fdopen(read_end) as reader, os.fdopen(write_end, "w") as stream:
        writer = ThreadLogWriter(stream)
        logging = threading.Thread(target=lambda: list(map(writer.info, lines)))
        logging.start()
        logging.join(10)
        was_blocked = logging.is_alive()
        assert [reader.readline().rstrip() for _ in lines] == lines
    assert not was_blocked
