"""Computes the difference between two routing tables, for sending to a worker."""

from collections.abc import Iterable, Sequence

from swarmpy.core.routes.table import IngressTable
from swarmpy.pb.http_pb2 import HttpRoute
from swarmpy.pb.ingress_local_pb2 import IngressChange


def diff_tables(before: IngressTable, after: IngressTable, tls_port: int = 443) -> IngressChange:
    """Return the difference. Objects shared by both tables are not compared field by field."""
    removed, added = _diff_routes(before.routes, after.routes)
    has_certificates = before.certificates != after.certificates
    return IngressChange(
        version=after.version,
        tls_port=tls_port,
        routes_gone=removed,
        places=added,
        routes=[after.routes[index].SerializeToString() for index in added],
        pools=[
            pool.SerializeToString()
            for pool_id, pool in after.pools.items()
            if before.pools.get(pool_id) != pool
        ],
        pools_gone=before.pools.keys() - after.pools.keys(),
        has_certificates=has_certificates,
        certificates=after.certificates if has_certificates else (),
        settings=after.settings if before.settings != after.settings else None,
    )


def _diff_routes(old: Sequence[HttpRoute], new: Sequence[HttpRoute]) -> tuple[list[int], list[int]]:
    """Return the indexes of removed routes in `old` and of added routes in `new`."""
    first = _common_prefix_length(old, new)
    last = _common_prefix_length(reversed(old[first:]), reversed(new[first:]))
    old, new = old[first : len(old) - last], new[first : len(new) - last]
    kept = {id(route) for route in old} & {id(route) for route in new}
    if [one for one in old if id(one) in kept] != [one for one in new if id(one) in kept]:
        kept.clear()  # the order changed, so replace them all
    return (
        [index for index, route in enumerate(old, first) if id(route) not in kept],
        [index for index, route in enumerate(new, first) if id(route) not in kept],
    )


def _common_prefix_length(routes: Iterable[HttpRoute], others: Iterable[HttpRoute]) -> int:
    """Return the number of equal routes at the start of both sequences."""
    count = 0
    for one, other in zip(routes, others, strict=False):
        if one != other:
            break
        count += 1
    return count
