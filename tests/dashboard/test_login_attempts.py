from swarmpy.dashboard.auth.attempts import FAILURES_MAX, WINDOW_S, LoginAttempts


def test_a_client_waits_until_its_oldest_failure_leaves_the_window():
    attempts = LoginAttempts()
    assert not any(attempts.begin("10.0.0.1", now_s) for now_s in range(FAILURES_MAX))
    assert attempts.begin("10.0.0.1", 100) == WINDOW_S - 100
    assert attempts.begin("::ffff:10.0.0.1", 100)
    assert not attempts.begin("10.0.0.2", 100)
    assert not attempts.begin("10.0.0.1", WINDOW_S)


def test_a_success_does_not_count_and_does_not_clear_failures():
    attempts = LoginAttempts()
    for _ in range(FAILURES_MAX):
        assert not attempts.begin("10.0.0.1", 0)
        attempts.succeeded("10.0.0.1")
        assert not attempts.begin("10.0.0.1", 0)
    assert attempts.begin("10.0.0.1", 0)


def test_an_ipv6_network_is_one_client():
    attempts = LoginAttempts()
    assert not any(attempts.begin(f"2001:db8::{n}", 0) for n in range(FAILURES_MAX))
    assert attempts.begin("2001:db8::ffff", 0)
    assert not attempts.begin("2001:db8:0:1::1", 0)
