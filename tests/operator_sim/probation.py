"""The edits that a bad release makes, and the commands that come before it has failed."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace

from tests.operator_sim.scenario import STACK, Service, Step

AFTER_BAD_SHARE = 0.5
"""Of the deployments with a flawed server, those that another command follows soon."""
RESTART_SHARE = 0.04
"""Of the other deployments, those that `stack restart` follows."""
UNUSED_RELEASE = 1000
"""Added to a release, it gives one that no other step deploys."""


def edits(service: Service) -> dict[str, Service]:
    return {
        "code": service,
        "rename": replace(service, name=f"new{service.name}", renamed_from=service.key),
        "port": replace(service, port=service.port + 1),
        "filters": replace(
            service,
            strips_prefix=not service.strips_prefix,
            is_restricted=not service.is_restricted,
        ),
    }


def next_commands(release: Step, flawed: Service, other: Service) -> dict[str, list[Step]]:
    """Return the commands that leave the flaw in place. Each has the pause of `release`."""

    def deploy(service: Service, **changes) -> Step:
        services = (replace(x, **changes) if x == service else x for x in release.file.services)
        file = replace(release.file, services=tuple(services))
        return replace(release, file=file, has_plan=False)

    def command(action: str, **settings) -> Step:
        return Step(action, wait_s=release.wait_s, **settings)

    return {
        "same-file": [deploy(flawed)],
        "other-service": [deploy(other, release=other.release + UNUSED_RELEASE)],
        "same-flaw": [deploy(flawed, release=flawed.release + UNUSED_RELEASE)],
        "update-config": [deploy(flawed, order="" if flawed.order else "start-first")],
        "scale": [command("scale", name=flawed.name, number=flawed.replicas + 1)],
        "restart": [command("stack-restart")],
        "service-update": [command("service-update", name=flawed.name)],
        "rotate": [command("rotate", name=flawed.key)],
        "stop-start": [Step("stack-stop", wait_s=2), command("stack-start")],
    }


def with_next_commands(rng: random.Random, steps: list[Step]) -> Iterator[Step]:
    """Insert commands after deployments, and the last good file's plan after each bad one."""
    last_good = None
    for step in steps:
        if (step.action, step.stack, step.name) != ("deploy", STACK, "") or step.in_background:
            yield step
        elif any(one.flaw for one in step.file.active):
            yield from _after_bad_release(rng, step)
            if last_good:
                yield Step("plan", file=last_good.file, wait_s=0)
        else:
            last_good = step
            yield step
            if rng.random() < RESTART_SHARE:
                yield Step("stack-restart", wait_s=step.wait_s)


def _after_bad_release(rng: random.Random, release: Step) -> list[Step]:
    flawed = next(one for one in release.file.active if one.flaw)
    if flawed.role != "server" or rng.random() >= AFTER_BAD_SHARE:
        return [release]
    others = [one for one in release.file.active if one != flawed]
    commands = next_commands(release, flawed, rng.choice(others or [flawed]))
    return [replace(release, wait_s=rng.choice((2, 2, 10, 25))), *rng.choice([*commands.values()])]


def with_secret(steps: Sequence[Step]) -> list[Step]:
    """Give the services that a rotation names the secret, in every file.

    A member cannot use a secret outside the stack, so such a scenario gets a restart instead.
    """
    keys = {step.name for step in steps if step.action == "rotate"}
    if not keys or any(step.client == "member" for step in steps):
        return [
            Step("stack-restart", wait_s=x.wait_s) if x.action == "rotate" else x for x in steps
        ]

    def mounting(step: Step) -> Step:
        if step.file is None or step.stack != STACK:
            return step
        services = (replace(one, has_secret=one.key in keys) for one in step.file.services)
        return replace(step, file=replace(step.file, services=tuple(services)))

    return [Step("create-secret", wait_s=0), *map(mounting, steps)]
