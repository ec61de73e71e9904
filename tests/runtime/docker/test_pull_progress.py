"""The engine's per-layer pull events are summarized in one line, and its errors explained."""

from typing import Any

import pytest

from swarmpy.runtime.docker.images.pull import PullProgress, event_error, pull_error


def layer(name: str, status: str, current: int = 0, total: int = 0) -> dict[str, Any]:
    detail = {"current": current, "total": total} if total else {}
    return {"id": name, "status": status, "progressDetail": detail}


@pytest.mark.parametrize(
    ("events", "message"),
    [
        ([], "waiting for other image pulls to finish"),
        ([layer("a", "Pulling fs layer")], "pulling"),
        ([layer("a", "Downloading", 30_000_000, 120_000_000)], "pulling 25 % of 120 MB"),
        (
            [
                layer("a", "Downloading", 30_000_000, 60_000_000),
                layer("b", "Downloading", 0, 60_000_000),
                layer("a", "Download complete"),
            ],
            "pulling 50 % of 120 MB",
        ),
        (
            [layer("a", "Downloading", 1, 5000), layer("a", "Pull complete")],
            "unpacking 5 kB",
        ),
        ([layer("a", "Already exists"), {"status": "Digest: sha256:1"}], "pulling"),
    ],
)
def test_progress(events: list[dict[str, Any]], message: str) -> None:
    progress = PullProgress()
    for event in events:
        progress.record(event)
    assert progress.message() == message


def test_a_repeated_state_is_no_progress() -> None:
    progress = PullProgress()
    positions = (1, 1, 2, 2)
    found = [progress.record(layer("a", "Downloading", position, 9)) for position in positions]
    assert found == [True, False, True, False]


@pytest.mark.parametrize(
    ("statuses", "limit_s"),
    [
        ([], 60),
        (["Downloading", "Waiting"], 60),
        (["Retrying in 5 seconds"], 60),
        (["Waiting", "Already exists"], 600),
        (["Extracting", "Download complete"], 600),
    ],
)
def test_the_engine_gets_more_time_than_the_registry(statuses, limit_s) -> None:
    progress = PullProgress()
    for name, status in enumerate(statuses):
        progress.record(layer(str(name), status))
    assert progress.stall_limit_s() == limit_s


@pytest.mark.parametrize(
    ("event", "remedy"),
    [
        ({"error": "manifest unknown"}, "check the name"),
        ({"errorDetail": {"message": "app:429 not found"}}, "check the name"),
        ({"errorDetail": {"code": 429, "message": "slow down"}}, "wait for the rate limit"),
        ({"error": "error from registry: You have reached your pull rate limit."}, "wait for the"),
        ({"error": "error from registry: Rate exceeded"}, "wait for the rate limit"),
        ({"error": "envoyproxy/ratelimit:1: not found"}, "check the name"),
        ({"error": "toomanyrequests: limit reached"}, "wait for the rate limit"),
        ({"errorDetail": {"message": "status: 429 Too Many Requests"}}, "wait for the rate limit"),
        ({"errorDetail": {"message": "write /x: no space left on device"}}, "free disk space"),
        ({"error": "failed to register layer: invalid tar header"}, "Docker Engine before 23"),
    ],
)
def test_the_remedy_fits_the_error(event, remedy) -> None:
    assert event_error(layer("a", "Downloading")) == ""
    assert event_error(event)
    assert pull_error("app:1", event_error(event), None, "shop").remedy.startswith(remedy)
