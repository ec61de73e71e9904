"""A resumed log stream has every line once."""

from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.container.logs.cursor import LogCursor
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions


def line(at_ms: int, data: bytes = b"x", task_id: str = "t1") -> LogLine:
    return LogLine(task_id=task_id, at_ms=at_ms, data=data)


@given(
    st.lists(st.tuples(st.integers(1, 4), st.sampled_from([b"a", b"b"]), st.sampled_from("st"))),
    st.lists(st.integers(0, 20), max_size=4),
)
def test_every_line_is_admitted_once_wherever_the_stream_breaks(written, breaks):
    log = [line(*one) for one in sorted(written, key=lambda one: one[0])]
    options = LogOptions(tail=-1)
    cursor, admitted = LogCursor(options, 0), []
    for count in [*breaks, len(log)]:
        sent = [one for one in log if one.at_ms >= options.since_ms][:count]
        admitted += filter(cursor.admits, sent)
        options = cursor.resume()
    assert admitted == log


def test_lines_that_the_tail_left_out_stay_out():
    cursor = LogCursor(LogOptions(tail=1), started_ms=100)
    assert cursor.admits(line(50, b"last"))
    assert cursor.resume() == LogOptions(tail=-1, since_ms=50)
    repeated = [line(50, b"earlier"), line(50, b"last"), line(60, task_id="old")]
    new = [line(110), line(120, task_id="later")]
    assert list(filter(cursor.admits, repeated + new)) == new


def test_a_clock_that_steps_back_drops_no_line():
    cursor = LogCursor(LogOptions(tail=-1), 0)
    assert all(map(cursor.admits, [line(9), line(3), line(3)]))
