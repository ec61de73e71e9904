"""Finds the object that the swarm would refuse, so that it is named with its place in the file."""

from __future__ import annotations

import re

from swarmpy.core.validation.stack import faults_of_roles, faults_of_stack
from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.manifest.problems import Problems

KINDS = {
    "services": "service",
    "cron_jobs": "cron job",
    "configs": "config",
    "secrets": "secret",
    "volumes": "volume",
    "load_balancers": "load balancer",
    "routes": "route",
    "network_policies": "network policy",
    "accounts": "account",
    "roles": "role",
    "role_bindings": "role binding",
}
"""Field of a stack's spec -> what an object is called that is there."""
_LINE = re.compile(r"(\w+)\[(.+?)\]\.?(.*)")
"""services[shop_web].task.containers[0].user: is wrong, expected another; correct it"""


def check_stacks(asked: Asked, problems: Problems) -> None:
    """Record what the swarm would refuse of all that is asked for, at the objects that ask."""
    objects = {(part.kind, part.name): one for one in asked.objects for part in one.parts}
    faults = [faults_of_stack(stack) for stack in asked.stacks.values()]
    for one in (*faults, faults_of_roles(asked.roles, asked.role_bindings)):
        for line in one.lines:
            match = _LINE.fullmatch(line)
            field, name, what = match.groups() if match else ("",) * 3
            found = objects.get((KINDS.get(field, ""), name))
            if found is None:
                one.raise_any()
            else:
                problems.add(found.place, f"{found.kind}/{found.name}", what.replace("; ", ", "))
