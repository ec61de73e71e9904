from swarmpy.concurrency.steady_clock import WAIT_MAX_S, SteadyClock

DAY_S = 86400


class Clock:
    offset_s, elapsed_s = 1000 * DAY_S, 0

    def now(self):
        return self.offset_s + self.elapsed_s

    def monotonic(self):
        return self.elapsed_s


def test_nothing_expires_after_a_start_or_a_step_until_the_clock_is_steady():
    clock = Clock()
    steady = SteadyClock(clock)
    for step_s in (0, 35 * DAY_S, -35 * DAY_S):
        clock.offset_s += step_s
        assert steady.expiry_time_s(14 * DAY_S) == 0
        clock.elapsed_s += WAIT_MAX_S - 1
        assert steady.expiry_time_s(14 * DAY_S) == 0
        assert steady.expiry_time_s(3600) == clock.now()
        clock.elapsed_s += 1
        clock.offset_s += 2  # an ordinary correction
        assert steady.expiry_time_s(14 * DAY_S) == clock.now()
