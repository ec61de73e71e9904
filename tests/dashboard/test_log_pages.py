"""Pages of a log have every line once, in whichever direction they are read."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.events import is_in_range
from swarmpy.dashboard import log_reader
from swarmpy.dashboard.log_reader import PAGE_LINES, LogReader
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine

NOW_MS = 10**9
SMALL_PAGE = 8


class Nodes:
    """Responds to a search as the leader does: in time order, with a tail for each task."""

    def __init__(self, *times_ms_by_task):
        lines = [
            LogLine(task_id=str(task), at_ms=at_ms, data=b"%d" % number)
            for task, times_ms in enumerate(times_ms_by_task)
            for number, at_ms in enumerate(sorted(times_ms))
        ]
        self.lines = sorted(lines, key=lambda line: line.at_ms)
        self.read_count = 0

    async def logs(self, _target, *, tail, since_ms, until_ms, **_options):
        found = [line for line in self.lines if is_in_range(line.at_ms, since_ms, until_ms)]
        self.read_count += len(found)
        for position, line in enumerate(found):
            if tail < 0 or sum(one.task_id == line.task_id for one in found[position:]) <= tail:
                yield LogsResponse(lines=[line])


def reader_of(nodes):
    return LogReader(nodes, stack="", targets=["web"], container="", find="", runs={})


# Two tasks have fewer lines in a millisecond than a page, and the ages span every period.
ages_ms = st.sets(st.integers(0, 30) | st.integers(0, NOW_MS - 1), max_size=15)
times_ms = st.builds(lambda ages, n: [NOW_MS - age for age in ages] * n, ages_ms, st.integers(1, 3))


@given(times_ms, times_ms)
async def test_the_pages_in_each_direction_join_to_the_whole_log(first, second):
    nodes = Nodes(first, second)
    reader = reader_of(nodes)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(log_reader, "PAGE_LINES", SMALL_PAGE)
        page = await reader.last_page(0, 0, NOW_MS)
        lines = page.lines
        while edge_ms := page.earlier_ms:
            page = await reader.last_page(0, edge_ms, NOW_MS)
            lines = page.lines + [line for line in lines if line.at_ms > edge_ms]
        assert lines == nodes.lines

        page = await reader.first_page(0, NOW_MS, NOW_MS)
        lines = page.lines
        while edge_ms := page.later_ms:
            page = await reader.first_page(edge_ms, NOW_MS, NOW_MS)
            lines = [line for line in lines if line.at_ms < edge_ms] + page.lines
        assert lines == nodes.lines


async def test_the_lines_before_a_time_are_found_without_reading_the_whole_log():
    nodes = Nodes(range(NOW_MS - 3_600_000, NOW_MS, 100))
    at_ms = NOW_MS - 24 * 60_000
    page = await reader_of(nodes).last_page(0, at_ms, NOW_MS)
    assert (len(page.lines), page.lines[-1].at_ms) == (PAGE_LINES, at_ms)
    assert nodes.read_count < 2 * PAGE_LINES


async def test_a_millisecond_that_fills_a_page_is_passed_with_a_warning():
    reader = reader_of(Nodes([5] * (PAGE_LINES + 1)))
    last, first = await reader.last_page(0, 0, NOW_MS), await reader.first_page(0, 0, NOW_MS)
    assert (last.earlier_ms, first.later_ms) == (4, 6)
    assert last.warnings == first.warnings
    assert f"only {PAGE_LINES} of the lines" in last.warnings[0]
