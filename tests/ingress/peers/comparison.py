"""Runs cases through the proxies, and applies the rule: what two peers deliver, we deliver too."""

import contextlib
import ssl
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tests.ingress.peers.case import Case, NotDelivered, Transport
from tests.ingress.peers.clients import send_once
from tests.ingress.peers.servers import Proxy, run_proxies

DELIVERED = "ok"
START_TIMEOUT_S = 60.0


@dataclass(frozen=True)
class Result:
    case: Case
    outcomes: Mapping[Transport, Sequence[str]]
    """The outcome at the ingress, followed by those at the peers that were asked."""

    @property
    def differs(self) -> bool:
        """Whether, over some transport, two peers deliver the case and the ingress does not."""
        return any(
            ours != DELIVERED and peers.count(DELIVERED) >= 2
            for ours, *peers in self.outcomes.values()
        )

    @property
    def problem(self) -> str:
        """Why the case fails, or "" if it passes."""
        if self.differs and self.case.difference is None:
            return "two peers deliver it, and the ingress does not"
        if not self.differs and self.case.difference is not None:
            return f'it names the difference "{self.case.difference}", but does not differ'
        return ""


def outcome(case: Case, proxy: Proxy, transport: Transport) -> str:
    """Return DELIVERED, or what happened instead."""
    client = case.client or send_once
    try:
        client(case, proxy.endpoint(transport))
    except NotDelivered as error:
        return str(error)
    except TimeoutError:
        return "stalls"
    except EOFError, ConnectionError, ssl.SSLEOFError:
        return "closed"
    except ssl.SSLError:
        return "TLS error"
    except ValueError:  # a status, a length or a chunk size is not a number
        return "invalid"
    return DELIVERED


def compare(case: Case, proxies: Sequence[Proxy], *, asks_all: bool = False) -> Result:
    """Unless `asks_all` is set, the peers are only asked where the ingress does not deliver."""
    ingress, *peers = proxies
    outcomes = {}
    for transport in case.transports:
        outcomes[transport] = row = [outcome(case, ingress, transport)]
        if asks_all or row != [DELIVERED]:
            row += [outcome(case, peer, transport) for peer in peers]
    return Result(case, outcomes)


def compare_side_by_side(cases: Sequence[Case], proxies: Sequence[Proxy]) -> list[Result]:
    """Send all cases through all proxies at the same time."""
    attempts = [
        (case, proxy, transport)
        for case in cases
        for transport in case.transports
        for proxy in proxies
    ]
    with ThreadPoolExecutor(max(len(attempts), 1)) as pool:
        futures = {
            (case.name, proxy, transport): pool.submit(outcome, case, proxy, transport)
            for case, proxy, transport in attempts
        }
    results = []
    for case in cases:
        outcomes = {
            transport: [futures[case.name, proxy, transport].result() for proxy in proxies]
            for transport in case.transports
        }
        results.append(Result(case, outcomes))
    return results


@contextlib.contextmanager
def ready_proxies(folder: Path, cases: Sequence[Case]) -> Iterator[list[Proxy]]:
    """Yield the ingress and its peers, once each of them delivers an ordinary request."""
    with run_proxies(folder, cases) as proxies:
        deadline = time.monotonic() + START_TIMEOUT_S
        for proxy in proxies:
            for transport in Transport:
                while (found := outcome(Case("ready"), proxy, transport)) != DELIVERED:
                    assert time.monotonic() < deadline, f"{proxy.name}, {transport}: {found}"
                    time.sleep(0.05)
        yield proxies
