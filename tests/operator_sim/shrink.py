"""Makes a failing scenario smaller, one simplification at a time."""

from collections.abc import Callable, Iterator
from dataclasses import MISSING, fields, replace

from tests.operator_sim.scenario import (
    UNHEALTHY_AFTER_S,
    File,
    Scenario,
    Service,
    Step,
    Volume,
    with_versions,
)

SIZES = ((1, 0), (1, 1), (2, 0), (1, 2), (3, 0))
STEP_SETTINGS = {"has_plan": False, "client": "", "in_background": False, "commit": ""}
KEPT_SETTINGS = {"renamed_from", "role", "version", "mounts", "has_short_check"}


def shrink(scenario: Scenario, fails: Callable[[Scenario], bool]) -> Scenario:
    """Return a scenario that still fails, and that no single simplification leaves failing."""
    tried = {scenario}
    while True:
        before = scenario
        for simplify in (_fewer_steps, _fewer_nodes, _simpler_files, _simpler_steps):
            position = 0
            while position < len(candidates := list(simplify(scenario))):
                candidate = with_versions(candidates[position])
                is_new = candidate not in tried and _is_valid(candidate)
                tried.add(candidate)
                if is_new and fails(candidate):
                    scenario = candidate
                else:
                    position += 1
        if scenario == before:
            return scenario


def _is_valid(scenario: Scenario) -> bool:
    files = [file for _, file in scenario.files]
    named = {step.node for step in scenario.steps if not step.node.startswith("@")}
    named |= {service.node for file in files for service in file.services}
    needs_three = any(one.standby == "auto" for file in files for one in file.declared)
    return (
        all(file.active for file in files)
        and all(_has_valid_checks(file) for file in files)
        and named <= {"", *scenario.nodes}
        and (scenario.managers >= 3 or not needs_three)
    )


def _has_valid_checks(file: File) -> bool:
    for service in file.services:
        if service.awaits and file.service(service.awaits) is None:
            return False
        is_slow = service.start_s > UNHEALTHY_AFTER_S
        if service.has_short_check and is_slow != (service.flaw == "slow-start"):
            return False
    return all(one.has_health_check for one in file.services if one.has_short_check)


def _fewer_steps(scenario: Scenario) -> Iterator[Scenario]:
    steps = scenario.steps
    for length in range(1, len(steps)):
        yield replace(scenario, steps=steps[:length])
    for index in range(len(steps)):
        yield replace(scenario, steps=steps[:index] + steps[index + 1 :])


def _fewer_nodes(scenario: Scenario) -> Iterator[Scenario]:
    for managers, workers in SIZES:
        if (managers + workers, managers) < (len(scenario.nodes), scenario.managers):
            yield replace(scenario, managers=managers, workers=workers)


def _simpler_steps(scenario: Scenario) -> Iterator[Scenario]:
    for index, step in enumerate(scenario.steps):
        # A longer pause lets the failure occur on real hosts too, where tasks start more slowly.
        pause = {} if step.in_background else {"wait_s": max(step.wait_s, Step.wait_s)}
        for name, default in (STEP_SETTINGS | pause).items():
            simpler = replace(step, **{name: default})
            steps = (*scenario.steps[:index], simpler, *scenario.steps[index + 1 :])
            yield replace(scenario, steps=steps)


def _simpler_files(scenario: Scenario) -> Iterator[Scenario]:
    """Each simplification applies to every version of a file."""
    services = [one for _, file in scenario.files for one in file.services]
    keys = list(dict.fromkeys(one.key for one in services))
    for key in keys:
        yield _edited(scenario, key, lambda _: None)
    for key, target in dict.fromkeys((one.key, m.target) for one in services for m in one.mounts):
        yield _edited(scenario, key, lambda one, target=target: _unmounted(one, target))
    for key in keys:
        yield _edited(scenario, key, lambda one: replace(one, name=one.key, renamed_from=""))
        for change in _defaults(Service):
            yield _edited(scenario, key, lambda one, change=change: replace(one, **change))
    for change in _defaults(Volume):
        yield _in_files(scenario, lambda file, change=change: _with_volumes(file, change))
    yield _in_files(scenario, lambda file: replace(file, profile=""))


def _defaults(kind: type) -> list[dict]:
    optional = (one for one in fields(kind) if one.default is not MISSING)
    return [{one.name: one.default} for one in optional if one.name not in KEPT_SETTINGS]


def _unmounted(service: Service, target: str) -> Service:
    return replace(service, mounts=tuple(one for one in service.mounts if one.target != target))


def _with_volumes(file: File, change: dict) -> File:
    volumes = (replace(one, **change) for one in file.declared)
    return replace(file, volumes=tuple(one for one in volumes if one != Volume(one.name)))


def _edited(scenario: Scenario, key: str, edit: Callable[[Service], Service | None]) -> Scenario:
    def in_file(file: File) -> File:
        services = (edit(one) if one.key == key else one for one in file.services)
        return replace(file, services=tuple(filter(None, services)))

    return _in_files(scenario, in_file)


def _in_files(scenario: Scenario, edit: Callable[[File], File]) -> Scenario:
    steps = (replace(one, file=edit(one.file)) if one.file else one for one in scenario.steps)
    return replace(scenario, steps=tuple(steps))
