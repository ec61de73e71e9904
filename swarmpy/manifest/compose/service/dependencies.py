"""Whom a service waits for and knows by another name: `depends_on` and `links`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from graphlib import CycleError, TopologicalSorter

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.problems import nearest
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.tree import Items
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    Dependency,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import RESTART_CONDITION_ON_FAILURE

CONDITIONS = {
    "service_started": DEPENDENCY_CONDITION_STARTED,
    "service_healthy": DEPENDENCY_CONDITION_HEALTHY,
    "service_completed_successfully": DEPENDENCY_CONDITION_COMPLETED,
}

OUTSIDE = "name another stack's as x-swarmpy: {depends_on: {STACK_SERVICE: {}}}"


def read_dependencies(
    service: Reader, services: Collection[str], context: Context
) -> list[Dependency]:
    """Return whom a service waits for: what it depends on, and what it links to. `services` are
    those that will be there, whom it may wait for without needing them.
    """
    found: dict[str, Dependency] = {}
    if isinstance(service.value("depends_on"), Items):
        found = {name: Dependency() for name in service.texts("depends_on")}
    else:
        for name, section in service.sections("depends_on"):
            condition = section.choice("condition", CONDITIONS, DEPENDENCY_CONDITION_STARTED)
            is_required = section.boolean("required", default=True)
            section.pass_over({"restart": "only the beginning waits"})
            section.done()
            if is_required or name in services:
                found[name] = Dependency(condition=condition)
    for name in read_links(service):
        found.setdefault(name, Dependency())
    for name, one in found.items():
        one.service = context.stored_name(name)
    return [*found.values(), *read_outside(service)]


def read_outside(service: Reader) -> list[Dependency]:
    """Return whom of no file a service waits for: `x-swarmpy: {depends_on: {data_db: {}}}`, by
    the names that they have in the swarm. Managers know whether they exist.
    """
    extension = service.section(EXTENSION)
    found = []
    for name, section in extension.sections("depends_on") if extension else ():
        condition = section.choice("condition", CONDITIONS, DEPENDENCY_CONDITION_STARTED)
        section.done()
        found.append(Dependency(service=name, condition=condition))
    return found


def read_links(service: Reader) -> dict[str, str]:
    """Return service -> what it is to be called, too, of `links: [db, "db:database"]`."""
    pairs = (text.partition(":") for text in service.texts("links"))
    return {name: alias or name for name, _, alias in pairs}


def let_end(specs: Mapping[str, ServiceSpec], sections: Mapping[str, Reader]) -> None:
    """Let each service whose end others wait for be started again only when it failed, where its
    file says nothing of restarts. Both are by the names of the file.
    """
    awaited = {
        wait.service
        for spec in specs.values()
        for wait in spec.depends_on
        if wait.condition == DEPENDENCY_CONDITION_COMPLETED
    }
    for name, spec in specs.items():
        deploy = sections[name].section("deploy")
        says = sections[name].has("restart") or (deploy and deploy.has("restart_policy"))
        if spec.name in awaited and not says:
            spec.task.restart.condition = RESTART_CONDITION_ON_FAILURE


def link(specs: Mapping[str, ServiceSpec], links: Mapping[str, Mapping[str, str]]) -> None:
    """Give each service that others link to its further names, on the networks they share.

    `specs` and `links` are by the names of the file.
    """
    for name, linked in links.items():
        for other, alias in linked.items():
            if alias == other or other not in specs:
                continue
            own = {one.network for one in specs[name].task.networks}
            for attachment in specs[other].task.networks:
                if attachment.network in own and alias not in attachment.aliases:
                    attachment.aliases.append(alias)


def check_dependencies(
    services: Iterable[ServiceSpec],
    at_times: Collection[str],
    left_out: Mapping[str, list[str]],
    sections: Mapping[str, Reader],
    context: Context,
) -> None:
    """Record services that wait for nobody's service, or for themselves in the end.

    `at_times` are cron jobs; `left_out` are services -> the profiles that they are of.
    """
    waits = {spec.name: {wait.service for wait in spec.depends_on} for spec in services}
    for name, section in sections.items():
        own = context.stored_name(name)
        outside = {wait.service for wait in read_outside(section)}
        for other in sorted(waits.get(own, set()) - outside):
            shown = other.removeprefix(f"{context.stack}_")
            if other in at_times:
                what = f"{shown!r} is a cron job, which nothing can wait for"
                section.fault("depends_on", what)
            elif shown in left_out:
                what = f"service {shown!r} is only of profile {' or '.join(left_out[shown])}"
                remedy = f"add --profile {left_out[shown][0]}"
                section.fault("depends_on", what, remedy=remedy)
            elif other not in waits:
                what = f"service {shown!r} is not in this file"
                section.fault("depends_on", what, remedy=nearest(shown, sections) or OUTSIDE)
    try:
        TopologicalSorter({name: sorted(others) for name, others in waits.items()}).prepare()
    except CycleError as error:
        cycle = [name.removeprefix(f"{context.stack}_") for name in reversed(error.args[1])]
        what = f"circular dependency: {' -> '.join(cycle)}"
        sections[cycle[0]].fault("depends_on", what, remedy="remove one of them")
