import pytest

from swarmpy.core.container.messages import describe_exit, describe_stop
from swarmpy.core.container.state import Exit


@pytest.mark.parametrize(
    ("ended", "message"),
    [
        (Exit(0), "terminated with exit code 0"),
        (Exit(3), "terminated with exit code 3"),
        (Exit(127), "terminated with exit code 127: command not found in the image"),
        (Exit(130), "terminated with exit code 130 (SIGINT)"),
        (
            Exit(137),
            "terminated with exit code 137 (SIGKILL): killed by another process or by the OOM "
            "killer",
        ),
        (Exit(255), "terminated with exit code 255"),
        (Exit(137, oom_killed=True), "killed for exceeding its memory limit"),
        (Exit(1, error="the host lost power"), "the host lost power"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_exit_messages(ended: Exit, message: str) -> None:
    assert describe_exit(ended) == message


def test_stop_messages_distinguish_a_graceful_stop_from_a_kill() -> None:
    assert describe_stop(Exit(137)) == "killed after its stop grace period expired"
    assert describe_stop(Exit(137, oom_killed=True)) == describe_exit(Exit(137, oom_killed=True))
    assert describe_stop(Exit(1)) == describe_exit(Exit(1))
    assert describe_stop(Exit(143)) == "stopped gracefully"
