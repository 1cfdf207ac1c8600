"""The delays of the exponential backoff."""

from kubus.backoff import ExponentialBackoff, backoff_delay_s


def test_delays_double_up_to_the_maximum():
    assert [backoff_delay_s(failures, 10, 300) for failures in (-1, 0, 1, 2, 5, 6)] == [0, 0, 10, 20, 160, 300]
    assert backoff_delay_s(10**6, 0.001, 300) == 300


def test_a_reset_returns_to_the_first_delay():
    backoff = ExponentialBackoff(1, 5)
    assert [(backoff.delay_s, backoff.step()) for _ in range(4)] == [(1, 1), (2, 2), (4, 4), (5, 5)]
    backoff.reset()
    assert backoff.step() == 1
