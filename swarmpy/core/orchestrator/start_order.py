"""Whether services that wait for each other can start in any order at all."""

from __future__ import annotations

import graphlib
from collections.abc import Iterable, Sequence

from swarmpy.core.validation.errors import Faults
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import ServiceSpec


def refuse_circle(wanted: Sequence[ServiceSpec], present: Iterable[Service]) -> None:
    """Raise InvalidInput when services as they shall be wait for themselves, be it through others.

    Of two specs of one name, the one that is wanted counts.
    """
    if not any(spec.depends_on for spec in wanted):
        return
    others = (row.spec for row in present if row.spec.depends_on)
    faults = Faults()
    check_order({spec.name: spec for spec in (*others, *wanted)}.values(), faults)
    faults.raise_any()


def check_order(specs: Iterable[ServiceSpec], faults: Faults) -> None:
    """Note services that each wait for the next, round in a circle."""
    order = graphlib.TopologicalSorter(
        {spec.name: [wait.service for wait in spec.depends_on] for spec in specs}
    )
    try:
        order.prepare()
    except graphlib.CycleError as cycle:
        circle: list[str] = cycle.args[1]
        faults.add(
            f"services[{circle[-1]}].depends_on",
            "goes round in a circle: " + " -> ".join(reversed(circle)),
            "an order to start in",
            "remove one of these",
        )
