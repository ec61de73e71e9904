"""Services that swarm-cronjob starts in a Docker Swarm, by their labels: here they are cron jobs.

Source: https://crazymax.dev/swarm-cronjob/usage/docker-labels/
"""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Entry, Fields, Scalar

PREFIX = "swarm.cronjob."


def labelled_cron(service: Reader) -> Reader | None:
    """Return what the labels say of times, in the words of `x-cron`."""
    holder, labels = _labels(service)
    if labels.get(f"{PREFIX}enable") != "true":
        return None
    schedule = labels.get(f"{PREFIX}schedule", "")
    if len(schedule.split()) == 6:
        schedule = schedule.removeprefix("0 ")  # seconds
    is_skipped = labels.get(f"{PREFIX}skip-running") == "true"
    said = {"schedule": schedule, "concurrency": "forbid" if is_skipped else "allow"}
    place = holder.place_of("labels")
    entries = {key: Entry(place, Scalar(place, text, plain=False)) for key, text in said.items()}
    return Reader(Fields(place, entries), holder.path_of("labels"), holder.problems)


def labelled_replicas(service: Reader) -> int:
    """Return how many tasks a run has: `deploy.replicas` is 0, to begin nothing at once."""
    text = _labels(service)[1].get(f"{PREFIX}replicas", "")
    return int(text) if text.isdigit() else 1


def _labels(service: Reader) -> tuple[Reader, Mapping[str, str]]:
    deploy = service.section("deploy")
    holder = deploy if deploy is not None and deploy.has("labels") else service
    return holder, holder.filled("labels")
