"""The stored access log: its format, its limits and its pages."""

import os
import shutil

from swarmpy.ingress import log_files
from swarmpy.ingress.log_files import KEPT_MS, LogFiles
from swarmpy.pb.access_log_pb2 import NodeAccessLogRequest
from swarmpy.pb.ingress_local_pb2 import IngressRequest
from tests.ingress.access_log.make_golden import AT_MS, ENTRIES, GOLDEN


def entry(offset_ms, route_id="r1", status=500, url="/"):
    return IngressRequest(at_ms=AT_MS + offset_ms, route_id=route_id, status=status, url=url)


def read(files, route_id="*", now_ms=AT_MS, **query):
    query = {"limit": 10_000} | query
    request = NodeAccessLogRequest(query=query, route_ids=[route_id], max_bytes=1 << 30)
    return files.read(request, now_ms)


def offsets(result):
    return [one.at_ms - AT_MS for one in result.requests]


def test_the_first_format_is_read(tmp_path):
    shutil.copytree(GOLDEN / "v1", tmp_path / "v1")
    for path in (tmp_path / "v1").iterdir():
        os.utime(path, (AT_MS / 1000 + 1,) * 2)
    assert list(read(LogFiles(tmp_path), "r1").requests) == ENTRIES


def test_a_page_is_filled_with_the_entries_that_pass_the_filters(tmp_path):
    entries = [entry(offset, status=200) for offset in range(10, 100)]
    entries += [entry(1, status=404), entry(2, status=502), entry(3, status=200), entry(4)]
    entries[-1].took_s = entries[-2].took_s = 4
    files = LogFiles(tmp_path)
    files.append(entries, AT_MS)
    assert offsets(read(files, limit=5, statuses=["404", "5xx"])) == [1, 2, 4]
    assert offsets(read(files, limit=5, slower_than=2)) == [3, 4]
    assert offsets(read(files, limit=5, slower_than=2, statuses=["2XX"])) == [3]
    files.append([IngressRequest(at_ms=AT_MS + 5, route_id="r1", dropped=7)], AT_MS)
    assert [one.dropped for one in read(files, slower_than=9).requests] == [7]


def test_a_line_that_was_cut_short_costs_only_itself(tmp_path):
    LogFiles(tmp_path).append([entry(1), entry(2)], AT_MS)
    [path] = (tmp_path / "v1").iterdir()
    path.write_bytes(path.read_bytes()[:-5] + b'\n%d {"status":"x"}\n\0\0' % AT_MS)
    restarted = LogFiles(tmp_path)
    restarted.append([entry(3)], AT_MS)
    assert offsets(read(restarted)) == [1, 3]


def test_a_noisy_route_stops_growing_and_displaces_only_its_own_entries(tmp_path, monkeypatch):
    monkeypatch.setattr(log_files, "FILE_MAX_BYTES", 5000)
    limit = 100_000
    LogFiles(tmp_path, limit).append([entry(1, "quiet"), entry(2, "noisy")], AT_MS)
    for offset in range(3, 500):
        if offset % 100 == 3:  # the daemon restarts
            files = LogFiles(tmp_path, limit)
        files.append([entry(offset, "noisy", 200, "x" * 1000)], AT_MS)
    assert sum(path.stat().st_size for path in tmp_path.rglob("*.*")) <= limit
    files = LogFiles(tmp_path, limit)
    quiet, noisy = read(files, "quiet"), read(files, "noisy")
    assert (offsets(quiet), quiet.expired_until_ms) == ([1], 0)
    error, first_sample, *_, last = offsets(noisy)
    assert (error, last, noisy.expired_until_ms) == (2, 499, AT_MS + first_sample - 1)
    assert not read(files, since_ms=AT_MS + first_sample).expired_until_ms


def test_old_files_are_deleted_and_a_query_for_their_time_says_so(tmp_path):
    files, later_ms = LogFiles(tmp_path), AT_MS + KEPT_MS + 10
    files.append([entry(1, "removed")], AT_MS)
    files.append([entry(KEPT_MS)], later_ms)
    assert len(list((tmp_path / "v1").iterdir())) == 1
    assert read(files, now_ms=later_ms, since_ms=AT_MS).expired_until_ms == AT_MS + 10
    assert not read(files, now_ms=later_ms, until_ms=later_ms).expired_until_ms


def test_pages_have_each_entry_once_even_if_the_clock_was_set_back(tmp_path):
    files = LogFiles(tmp_path)
    for batch in ([entry(5), entry(5), entry(6, "r2")], [entry(1), entry(5, "r2"), entry(9)]):
        files.append(batch, AT_MS)
    pages = [read(files, limit=3)]
    while pages[-1].continues_until_ms:
        pages.append(read(files, limit=3, until_ms=pages[-1].continues_until_ms))
    assert list(map(offsets, pages)) == [[5, 5, 5, 6, 9], [1]]
    assert offsets(read(files, since_ms=AT_MS + 6, until_ms=AT_MS + 6)) == [6]
