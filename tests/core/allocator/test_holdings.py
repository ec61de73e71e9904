"""Holdings that were updated change by change equal those of the resulting objects."""

import random

from swarmpy.core.allocator.holdings import Holdings
from swarmpy.pb.objects_pb2 import LoadBalancer, Service


def random_owner(rng: random.Random, number: int) -> Service | LoadBalancer:
    owner = (Service if number % 2 else LoadBalancer)(id=f"o{number}")
    for _ in range(rng.randrange(3)):
        owner.ports.add(published=rng.randrange(80, 83))
    for network in rng.sample("ab", rng.randrange(3)):
        owner.virtual_addresses.add(network_id=network, address=f"10.0.{number}.{rng.randrange(9)}")
    if isinstance(owner, Service) and rng.random() < 0.5:
        owner.spec.task.networks.add(network="a", address=f"10.1.0.{number}")
    return owner


def contents(holdings: Holdings) -> object:
    ports = {key: sorted(holders) for key, holders in holdings.ports().items()}
    return ports, [sorted(holdings.vips(n)) for n in "ab"], sorted(holdings.static_addresses())


def test_updated_holdings_equal_new_ones() -> None:
    rng, holdings, owners = random.Random(1), Holdings([]), {}
    for _ in range(300):
        number = rng.randrange(6)
        old = owners.pop(number, None)
        if rng.random() < 0.8:
            owners[number] = random_owner(rng, number)
        holdings.apply_change(old, owners.get(number))
        assert contents(holdings) == contents(Holdings(owners.values()))
