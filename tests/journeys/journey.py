"""Defines a journey, and runs it under SwarmPy and Compose at the same time on separate hosts."""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import KW_ONLY, dataclass, field
from enum import Flag, auto
from pathlib import Path

from tests.e2e import hosts
from tests.journeys import small_disk
from tests.journeys.client import SITE_NAME, Client
from tests.journeys.judge import (
    Availability,
    Outcome,
    Sample,
    Violation,
    adjusted,
    check_sample,
    judge,
)
from tests.journeys.sites import (
    INGRESS_PORT,
    PROJECT,
    PUBLISHED_PORT,
    ComposeSite,
    Images,
    Site,
    SwarmSite,
    deploy_successfully,
)

RECOVERY_S = 90
"""How long after the event the site may take to serve."""
SETTLE_S = 30
"""How long it may then serve the wrong release or configuration."""
DOWN_S = 10
"""How long a site that should be down is observed."""

Edit = tuple[str, str, str]
"""A file of the project, a text in it, and its replacement."""

ROUTE: Edit = ("compose.yaml", "  nginx:\n", f"  nginx:\n    x-swarmpy: {{ingress: {SITE_NAME}}}\n")
"""With this edit, SwarmPy's client uses the ingress instead of the published port."""
WEB_ROUTE: Edit = ("compose.yaml", "  web:\n", f"  web:\n    x-swarmpy: {{ingress: {SITE_NAME}}}\n")
"""The same for an application without nginx."""


class Promise(Flag):
    DATA = auto()
    DEPLOYMENTS = auto()
    PROTECTION = auto()
    STATUS = auto()
    PLANS = auto()
    SERVING = auto()


@dataclass(frozen=True)
class Application:
    project: Path
    """A directory whose compose.yaml publishes PUBLISHED_PORT."""
    client: type[Client]
    has_worker: bool = False


SHOP = Application(PROJECT, Client, has_worker=True)


@dataclass(frozen=True)
class Journey:
    name: str
    event: Callable[[Site], None]
    promises: Promise
    _: KW_ONLY
    swarmpy: Outcome
    compose: Outcome | None
    """None if Compose has no such event."""
    application: Application = SHOP
    cause: str | None = None
    """The reason or object that `status` names in the end. With None, it must be quiet."""
    edits: Sequence[Edit] = ()
    """Changes to the project before its first deployment."""
    prepare: Callable[[Site], None] = lambda _site: None
    """Changes the running hosts before the first deployment."""
    first_deployment: Callable[[Site], None] = deploy_successfully
    """The site must serve soon after it."""
    small_disk: bool = False
    """Gives the first host a disk that the event can fill. It needs images from a registry."""
    other_nodes: Sequence[str] = ()
    """The roles of further nodes."""
    known_violations: set[Violation] = field(default_factory=set)
    """Makes the row an expected failure with exactly these violations."""
    ci: bool = False


@contextlib.contextmanager
def create_sites(journey: Journey, directory: Path) -> Iterator[dict[Site, Outcome]]:
    """Create the hosts. Yield SwarmPy's site and then Compose's, with their expected outcomes."""
    application = journey.application
    count = 1 + len(journey.other_nodes)
    with contextlib.ExitStack() as stack:
        stack.callback(hosts.down)
        created = hosts.create(count + (journey.compose is not None))
        port = INGRESS_PORT if {ROUTE, WEB_ROUTE}.intersection(journey.edits) else PUBLISHED_PORT
        client = _client(application, created[0], port, journey.swarmpy)
        swarm = SwarmSite(
            created[:count], directory / "swarmpy", client, journey.other_nodes, application.project
        )
        sites: dict[Site, Outcome] = {swarm: journey.swarmpy}
        if journey.compose is not None:
            client = _client(application, created[count], PUBLISHED_PORT, journey.compose)
            compose = ComposeSite(
                created[count:], directory / "compose", client, application.project
            )
            sites[compose] = journey.compose
        if journey.small_disk:
            for site in sites:
                small_disk.attach(site.host)
        yield sites


def run(journey: Journey, sites: dict[Site, Outcome], images: Images) -> dict[Violation, str]:
    """Return the violations. A site that does not serve before the event raises an error."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda site: _run_on(site, journey, sites[site], images), sites))
    swarm, *compose = ((site.record, outcome) for site, outcome in sites.items())
    return judge(*swarm, *compose)


def _client(application: Application, host: hosts.Host, port: int, expected: Outcome) -> Client:
    # Where requests may fail, a short timeout makes the client notice the recovery sooner.
    timeout_s = 60 if expected.availability is Availability.UNINTERRUPTED else 5
    return application.client(host.address, port, timeout_s)


def _run_on(site: Site, journey: Journey, expected: Outcome, images: Images) -> None:
    for edit in journey.edits:
        site.edit(*edit)
    site.install(images, journey.prepare, journey.first_deployment)
    with site.client.running():
        initial = Outcome(Availability.RECOVERS, has_worker=journey.application.has_worker)
        first = _wait_for(site, initial, time.monotonic())
        problems = dict(check_sample(first, initial))
        assert not problems, f"{type(site).__name__} before the event: {problems}"

        site.note("the event begins")
        journey.event(site)
        site.note("the event has ended")
        ended_s = time.monotonic()
        if journey.cause is not None:
            site.expect_status(journey.cause)
        final = _wait_for(site, adjusted(expected, site.record, site.client.requests), ended_s)
        if final.serves and journey.cause is None:
            site.expect_status(None)

    requests = site.client.requests
    end = requests.index(final.requests[-1])
    began_s = min(request.began_s for request in first.requests)
    site.record.requests = [one for one in requests[: end + 1] if one.began_s >= began_s]
    site.record.final = final
    for host in site.hosts:
        site.power_off(host)


def _wait_for(site: Site, expected: Outcome, since_s: float) -> Sample:
    """Return the first sample that serves the expected versions, or the last one."""
    deadline_s = since_s + (DOWN_S if expected.availability is Availability.DOWN else RECOVERY_S)
    failed_s = time.monotonic()
    while True:
        sample = site.client.sample()
        now_s = time.monotonic()
        found = dict(check_sample(sample, expected))
        if found.keys() & {Violation.NOT_SERVING, Violation.WRONG_WORKER}:
            failed_s = now_s
        if not found or now_s > min(deadline_s, failed_s + SETTLE_S):
            return sample
