"""What two of nginx, Caddy and Traefik deliver intact, the ingress delivers too."""

from collections import Counter
from itertools import dropwhile, takewhile

import pytest

from tests.ingress.peers.case import (
    GZIP_HOST,
    H2C_HOST,
    HOST,
    HTTPS_HOST,
    RESTRICTED_PATH,
    Case,
    Difference,
    Request,
    Transport,
)
from tests.ingress.peers.cases import ALL_CASES, GROUPS, LONG_GROUPS, WAITING_CASES
from tests.ingress.peers.comparison import (
    DELIVERED,
    Result,
    compare,
    compare_side_by_side,
    outcome,
    ready_proxies,
)
from tests.ingress.peers.servers import missing_programs
from tests.tiers.stage import ROOT

RULES = ROOT / "docs/reference/network-rules.md"
HEADING = "## Differences from other proxies"


@pytest.fixture(scope="module")
def proxies(tmp_path_factory):
    if missing := missing_programs():
        pytest.skip(f"{', '.join(missing)} not found: run scripts/install-test-tools")
    with ready_proxies(tmp_path_factory.mktemp("peers"), ALL_CASES) as running:
        yield running


def describe(outcomes):
    return "; ".join(f"{transport}: {', '.join(row)}" for transport, row in outcomes.items())


def assert_all_pass(results):
    failures = [
        f"{result.case.name}: {result.problem} ({describe(result.outcomes)})"
        for result in results
        if result.problem
    ]
    assert not failures, "\n".join(["Outcomes are: ingress, nginx, Caddy, Traefik.", *failures])


@pytest.mark.system
@pytest.mark.parametrize(
    "group", [*GROUPS, *(pytest.param(name, marks=pytest.mark.long) for name in LONG_GROUPS)]
)
def test_the_ingress_delivers_what_two_peers_deliver(proxies, group):
    cases = (GROUPS | LONG_GROUPS)[group]
    assert_all_pass(compare(case, proxies) for case in cases)


@pytest.mark.system
@pytest.mark.long
@pytest.mark.timeout(400)
def test_the_ingress_waits_as_long_as_two_peers(proxies):
    assert_all_pass(compare_side_by_side(WAITING_CASES, proxies))


@pytest.mark.system
@pytest.mark.parametrize("host", [HOST, H2C_HOST, HTTPS_HOST, GZIP_HOST])
def test_every_proxy_has_the_same_routes(proxies, host):
    """A peer with a broken route would deliver nothing there, so no case could fail."""
    page = Case("page", Request(host=host))
    restricted = Case("restricted page", Request(target=RESTRICTED_PATH))
    for proxy in proxies:
        for transport in Transport:
            assert outcome(page, proxy, transport) == DELIVERED, (proxy, transport)
            assert outcome(restricted, proxy, transport) == "403", (proxy, transport)


@pytest.mark.parametrize(
    ("outcomes", "difference", "passes"),
    [
        (["ok", "400", "400", "400"], None, True),
        (["400", "ok", "400", "400"], None, True),
        (["400", "400", "ok", "ok"], None, False),
        (["400", "400", "ok", "ok"], Difference.METHODS, True),
        (["400", "ok", "400", "400"], Difference.METHODS, False),
        (["ok", "ok", "ok", "ok"], Difference.METHODS, False),
    ],
)
def test_a_case_passes_if_it_differs_exactly_when_it_says_so(outcomes, difference, passes):
    result = Result(Case("example", difference=difference), {Transport.PLAIN: outcomes})
    assert (not result.problem) == passes


def test_the_cases_name_exactly_the_documented_differences():
    section = RULES.read_text().partition(HEADING)[2].splitlines()
    from_table = dropwhile(lambda line: not line.startswith("|"), section)
    rows = list(takewhile(lambda line: line.startswith("|"), from_table))[2:]
    documented = {row.split("|")[1].strip(" `") for row in rows}
    assert documented == set(Difference)
    assert documented == {case.difference for case in ALL_CASES} - {None}


def test_the_names_of_the_cases_are_unique():
    """The backend finds a script by the name of its case."""
    counts = Counter(case.name for case in ALL_CASES)
    assert [name for name, count in counts.items() if count > 1] == []
