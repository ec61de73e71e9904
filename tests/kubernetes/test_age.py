import pytest

from swarmpy.kubernetes.encode.metadata import human_duration

M, H, D, Y = 60, 3600, 86_400, 365 * 86_400


@pytest.mark.parametrize(
    ("length_s", "text"),
    [
        (-1, "0s"),
        (0.9, "0s"),
        (119, "119s"),
        (2 * M, "2m"),
        (9 * M + 59, "9m59s"),
        (10 * M + 59, "10m"),
        (3 * H - 1, "179m"),
        (3 * H + 5 * M, "3h5m"),
        (8 * H + 5 * M, "8h"),
        (2 * D - 1, "47h"),
        (2 * D + 3 * H, "2d3h"),
        (8 * D + 3 * H, "8d"),
        (2 * Y + D, "2y1d"),
        (9 * Y + D, "9y"),
    ],
)
def test_a_duration_has_at_most_two_units(length_s: float, text: str) -> None:
    assert human_duration(length_s) == text
