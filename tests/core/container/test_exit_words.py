import pytest

from swarmpy.core.container.messages import how_it_ended, how_it_stopped
from swarmpy.core.container.state import Exit


@pytest.mark.parametrize(
    ("ended", "words"),
    [
        (Exit(0), "it ended with exit code 0"),
        (Exit(3), "it ended with exit code 3"),
        (Exit(127), "it ended with exit code 127: its image has no such command"),
        (Exit(130), "it ended with exit code 130, by SIGINT"),
        (
            Exit(137),
            "it ended with exit code 137, by SIGKILL: somebody killed it, or the kernel did for "
            "want of memory",
        ),
        (Exit(255), "it ended with exit code 255"),
        (Exit(137, oom_killed=True), "it used more memory than its limit and was killed"),
        (Exit(1, error="the machine lost power"), "the machine lost power"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_an_end_is_said_in_words(ended: Exit, words: str) -> None:
    assert how_it_ended(ended) == words


def test_who_does_not_end_when_asked_is_told_apart_from_who_was_killed() -> None:
    assert how_it_stopped(Exit(137)) == "it did not end in its grace period and was killed"
    assert how_it_stopped(Exit(137, oom_killed=True)) == how_it_ended(Exit(137, oom_killed=True))
    assert how_it_stopped(Exit(1)) == how_it_ended(Exit(1))
    assert how_it_stopped(Exit(143)) == "it ended when asked to"
