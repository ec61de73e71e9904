"""Draws short network cuts of the nodes that run a scheduler, a cron job and replicas."""

import random
from collections.abc import Iterator
from dataclasses import replace

from tests.operator_sim.scenario import Service, Step

SERVICES = (
    Service("beat", listens=False),
    Service("digest", role="cron", start_s=55, forbids_overlap=True),
    Service("front", replicas=3, published=8050),
)


def short_cuts(rng: random.Random, last: Step) -> Iterator[Step]:
    """Add those services to the last deployment's file, and cut their nodes off."""
    others = (one.repaired for one in last.file.services)
    file = replace(last.file, services=(*others, *SERVICES))
    yield Step("deploy", file=file, client="member" if last.client == "member" else "", wait_s=65)
    for service in rng.sample(SERVICES, 2):
        yield Step("unplug", node=f"@{service.name}", number=rng.choice((10, 30)), wait_s=30)
    if rng.random() < 0.3:
        yield Step("wait", wait_s=330)  # until the replicas have spread again
