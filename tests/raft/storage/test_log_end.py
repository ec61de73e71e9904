"""A log that has lost durable records is refused, although it looks like one that a crash tore."""

import pytest

from swarmpy.errors import StorageCorrupt
from swarmpy.raft.storage.log_end import FILE_NAME, LogEnd
from tests.raft.make_golden import GOLDEN, LOG_END
from tests.raft.storage.manager_files import DURABLE, LOG, start, whole, words_up_to


def test_format_1_is_read_and_a_damaged_record_proves_nothing():
    data = (GOLDEN / "log-end-1").read_bytes()
    assert LogEnd.decode(data) == LOG_END
    for damaged in (b"", data[:-1], data + b"x", data[:4] + b"XXXX" + data[8:]):
        assert LogEnd.decode(damaged) == LogEnd()


@pytest.mark.parametrize("loss", ["truncated", "zeroed", "missing"])
def test_only_what_follows_the_recorded_end_may_be_lost(loss):
    files = whole()
    last, record = files.last, files.records(files.last)[-1]

    def start_with_end(size_bytes):
        return start(
            {**files.files, LOG / FILE_NAME: LogEnd(int(last.name[4:]), size_bytes).encode()}
        )

    if loss == "missing":
        files.remove(last)
    else:
        files.truncate(last, record.offset)
        files.append(last, bytes(1000 if loss == "zeroed" else 0))
        assert start_with_end(record.offset).words == words_up_to(DURABLE)
    with pytest.raises(StorageCorrupt, match=last.name):
        start_with_end(record.end)
