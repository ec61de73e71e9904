"""Reads the dependencies between services: `depends_on`, `links` and `external_links`."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from graphlib import CycleError, TopologicalSorter

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.container_names import SERVICE_PREFIX, unknown_container
from swarmpy.manifest.compose.service.deploy import SWARM_KEYS
from swarmpy.manifest.problems import suggest_name
from swarmpy.manifest.reader import EXTENSION, Reader, as_text
from swarmpy.manifest.tree import SequenceNode
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    Dependency,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import RESTART_CONDITION_NONE

CONDITIONS = {
    "service_started": DEPENDENCY_CONDITION_STARTED,
    "service_healthy": DEPENDENCY_CONDITION_HEALTHY,
    "service_completed_successfully": DEPENDENCY_CONDITION_COMPLETED,
}

EXTERNAL_HINT = "for a service of another stack, use x-swarmpy: {depends_on: {STACK_SERVICE: {}}}"


def read_dependencies(
    service: Reader, services: Collection[str], context: Context
) -> list[Dependency]:
    """Return a service's dependencies, including its links.

    An optional dependency is kept only if it is in `services`, the ones that will be deployed.
    """
    found = {
        name: dependency
        for name, dependency in read_depends_on(service).items()
        if name in services or not dependency.optional
    }
    for name, _ in read_links(service):
        found.setdefault(name, Dependency())
    for name, item in found.items():
        item.service = context.stored_name(name)
    return [*found.values(), *_external_dependencies(service)]


def read_depends_on(section: Reader) -> dict[str, Dependency]:
    """Return the entries of `depends_on` by their names in the file. Their `service` is not set."""
    if isinstance(section.value("depends_on"), SequenceNode):
        return {name: Dependency() for name in section.texts("depends_on")}
    found = {}
    for name, entry in section.sections("depends_on"):
        found[name] = Dependency(
            condition=entry.choice("condition", CONDITIONS, DEPENDENCY_CONDITION_STARTED),
            optional=not entry.boolean("required", default=True),
            restart=entry.boolean("restart"),
        )
        entry.done()
    return found


def add_container_dependencies(
    spec: ServiceSpec, container: str, awaited: Mapping[str, Dependency]
) -> None:
    """Make one container of a pod wait for others. An update restarts all of them anyway."""
    for name, entry in awaited.items():
        spec.container_dependencies.add(
            container=container, awaited=name, condition=entry.condition, optional=entry.optional
        )


def _external_dependencies(service: Reader) -> list[Dependency]:
    """Return dependencies outside the stack: `x-swarmpy: {depends_on: {data_db: {}}}`.

    They use swarm-wide names. The manager checks that they exist.
    """
    extension = service.section(EXTENSION)
    found = []
    for name, section in extension.sections("depends_on") if extension else ():
        condition = section.choice("condition", CONDITIONS, DEPENDENCY_CONDITION_STARTED)
        section.done()
        found.append(Dependency(service=name, condition=condition))
    return found


def read_links(service: Reader) -> list[tuple[str, str]]:
    """Return (service, alias) for each item of `links: [db, "db:database"]`."""
    pairs = (text.partition(":") for text in service.texts("links"))
    return [(name, alias or name) for name, _, alias in pairs]


def _read_external_links(service: Reader) -> Iterator[tuple[str, str]]:
    """Like `read_links`. A container of another stack is found by its name, without an alias."""
    for path, item in service.items("external_links"):
        text = as_text(item, path, service.problems) or ""
        name, _, alias = text.removeprefix(SERVICE_PREFIX).partition(":")
        if text.startswith(SERVICE_PREFIX):  # see container_names.py
            yield name, alias or name
        elif alias not in {"", name}:
            remedy = f"add the alias {alias} to that container's service, on a network of both"
            service.problems.add(item.place, path, unknown_container(name), remedy=remedy)
        elif name:
            what = (
                f"{name!r} resolves only if a service with that name or container_name shares a "
                "network with this one; declare that network with external: true"
            )
            service.problems.warn(item.place, path, what)


def default_restart_policy(
    specs: Mapping[str, ServiceSpec], sections: Mapping[str, Reader]
) -> None:
    """Let services without a restart policy run once where their author expects that.

    One whose completion others wait for is never restarted. Any other may be a script, unless it
    was written for a swarm. Both mappings are keyed by the names in the file.
    """
    awaited = {
        dependency.service
        for spec in specs.values()
        for dependency in spec.depends_on
        if dependency.condition == DEPENDENCY_CONDITION_COMPLETED
    }
    for name, spec in specs.items():
        deploy = sections[name].section("deploy")
        if sections[name].has("restart") or (deploy and deploy.has("restart_policy")):
            continue
        if spec.name in awaited:
            spec.task.restart.condition = RESTART_CONDITION_NONE
        elif spec.HasField("replicated"):
            spec.may_be_script = not (deploy and any(map(deploy.has, SWARM_KEYS)))


def apply_links(specs: Mapping[str, ServiceSpec], sections: Mapping[str, Reader]) -> None:
    """Add each link's alias to the linked service, on the networks that both share.

    Both mappings are keyed by the names in the file.
    """
    for name, section in sections.items():
        for other, alias in (*read_links(section), *_read_external_links(section)):
            if alias == other or other not in specs:
                continue
            own = {item.network for item in specs[name].task.networks}
            for attachment in specs[other].task.networks:
                if attachment.network in own and alias not in attachment.aliases:
                    attachment.aliases.append(alias)


def check_dependencies(
    services: Iterable[ServiceSpec],
    cron_names: Collection[str],
    inactive: Mapping[str, list[str]],
    sections: Mapping[str, Reader],
    context: Context,
) -> None:
    """Report dependencies on missing services and on cron jobs, and dependency cycles.

    `inactive` maps each service that is not deployed to its profiles.
    """
    graph = {spec.name: {dependency.service for dependency in spec.depends_on} for spec in services}
    for name, section in sections.items():
        own = context.stored_name(name)
        external = {dependency.service for dependency in _external_dependencies(section)}
        for other in sorted(graph.get(own, set()) - external):
            short_name = other.removeprefix(f"{context.stack}_")
            if other in cron_names:
                what = f"{short_name!r} is a cron job and cannot be a dependency"
                section.error("depends_on", what)
            elif short_name in inactive:
                what = (
                    f"service {short_name!r} requires profile {' or '.join(inactive[short_name])}"
                )
                remedy = context.how_to_activate(inactive[short_name])
                section.error("depends_on", what, remedy=remedy)
            elif other not in graph:
                what = f"service {short_name!r} is not in this file"
                section.error(
                    "depends_on", what, remedy=suggest_name(short_name, sections) or EXTERNAL_HINT
                )
    try:
        TopologicalSorter({name: sorted(others) for name, others in graph.items()}).prepare()
    except CycleError as error:
        cycle = [name.removeprefix(f"{context.stack}_") for name in reversed(error.args[1])]
        what = f"circular dependency: {' -> '.join(cycle)}"
        sections[cycle[0]].error("depends_on", what, remedy="remove one of them")
