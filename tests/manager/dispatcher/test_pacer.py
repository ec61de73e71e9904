"""A burst passes at once, and a steady load is limited to one batch in each interval."""

from swarmpy.manager.dispatcher.pacer import BURST, Pacer


def delays_s(pacer, start_s, count):
    """Return the waits of a caller that takes the next token as soon as it may."""
    found = []
    for _ in range(count):
        found.append(pacer.take(start_s + sum(found)))
    return found


def test_only_the_batches_after_a_burst_wait():
    assert delays_s(Pacer(2.0), 0.0, BURST + 3) == [0.0] * BURST + [2.0] * 3


def test_a_long_pause_allows_one_more_burst():
    pacer = Pacer(2.0)
    delays_s(pacer, 0.0, 3 * BURST)
    assert delays_s(pacer, 1000.0, BURST + 1) == [0.0] * BURST + [2.0]
