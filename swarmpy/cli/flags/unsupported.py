"""Docker flags that have no equivalent in SwarmPy.

A value that cannot change the outcome gets a warning. Any other value is refused while the command
line is parsed, before anything is changed.
"""

import re
from dataclasses import dataclass
from typing import Any

from typer.core import TyperOption

from swarmpy.cli.go_flags import DockerCommand
from swarmpy.cli.output.messages import warn
from swarmpy.cli.parameters import hidden_option
from swarmpy.errors import InvalidInput


@dataclass(frozen=True, slots=True)
class UnsupportedFlag:
    names: tuple[str, ...]
    reason: str
    remedy: str
    harmless: str = ""
    """A regular expression for the values that cannot change the outcome."""
    is_boolean: bool = False

    def option(self) -> TyperOption:
        """Return a hidden option that checks its values and passes none to the command."""
        return hidden_option(self.names, bool if self.is_boolean else list[str], self._check)

    def _check(self, _ctx: Any, _option: Any, given: Any) -> None:
        if not given:
            return
        name = self.names[0]
        if self.is_boolean or not all(re.fullmatch(self.harmless, value) for value in given):
            raise InvalidInput(f"{name} is not supported: {self.reason}", remedy=self.remedy)
        warn(f"{name} has no effect: {self.reason}")


def command_with(*flags: UnsupportedFlag) -> type[DockerCommand]:
    """Return a command class that also recognizes `flags`."""

    class Command(DockerCommand):
        def __init__(self, *args: Any, **kwargs: Any) -> None:
            super().__init__(*args, **kwargs)
            self.params += [flag.option() for flag in flags]

    return Command


WINDOWS = (
    UnsupportedFlag(
        ("--isolation",),
        "isolation modes apply to Windows containers, and all nodes run Linux",
        "remove the flag",
        harmless="(?i)(default)?",
    ),
    UnsupportedFlag(
        ("--credential-spec",),
        "credential specs apply to Windows containers, and all nodes run Linux",
        "remove the flag, and pass credentials with --secret",
    ),
)
EXTERNAL_CA = UnsupportedFlag(
    ("--external-ca",),
    "the swarm signs its own certificates",
    "remove the flag; swarmpy swarm ca prints the root certificate for clients to trust",
)
OWN_ROOT = tuple(
    UnsupportedFlag(
        (name,),
        "the swarm generates its own root certificate and key",
        "run swarmpy swarm ca --rotate without --ca-cert and --ca-key",
    )
    for name in ("--ca-cert", "--ca-key")
)
SNAPSHOTS = tuple(
    UnsupportedFlag(
        (name,),
        "managers take and delete Raft snapshots automatically; swarmpy backup saves a copy",
        "remove the flag, or give it a whole number",
        harmless="[0-9]+",
    )
    for name in ("--max-snapshots", "--snapshot-interval")
)
DATA_PATH_PORT = UnsupportedFlag(
    ("--data-path-port",),
    "overlay networks always use UDP ports 7948 and 7949",
    "remove the flag, and open these ports between the nodes",
    harmless="0|7948",
)
POOL_MASK_LENGTH = UnsupportedFlag(
    ("--default-addr-pool-mask-length",),
    "subnets from the address pools are always /24",
    "remove the flag; for another size, use swarmpy network create --subnet",
    harmless="24",
)
JOIN_AVAILABILITY = UnsupportedFlag(
    ("--availability",),
    "a node always joins as active",
    "join without the flag, then run on a manager: swarmpy node update --availability drain NODE",
    harmless="(?i)active",
)
SECRET_DRIVER = UnsupportedFlag(
    ("--driver", "-d"),
    "there are no secret driver plugins",
    "pipe the value from your secret store to swarmpy secret create NAME -",
)
SKIP_INTERPOLATION = UnsupportedFlag(
    ("--skip-interpolation",),
    "the output is generated from the validated stack, which needs the values of all variables",
    "remove the flag, or use docker compose config --no-interpolate",
    is_boolean=True,
)

REGISTRY_AUTH_WARNING = (
    "--with-registry-auth has no effect: nodes always use the credentials from "
    "swarmpy registry login"
)
