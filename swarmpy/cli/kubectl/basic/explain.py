"""`kubectl explain`: list the fields of a resource type that SwarmPy recognizes."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.kinds import KINDS
from swarmpy.kubernetes.decode.objects import known_fields
from swarmpy.kubernetes.encode.kinds import find_kind

app = verb()


@app.command(cls=Verb)
def explain(path: Annotated[str, typer.Argument(metavar="KIND[.FIELD...]")]) -> None:
    """List the supported fields of a resource type, or of one of its fields.

    Example: explain pod.spec.containers
    """
    resource_type, *fields = path.split(".")
    kind = find_kind(resource_type)
    if kind.name not in KINDS:
        raise InvalidInput(f"{kind.plural} are created by the swarm and have no manifest fields")
    subfields = known_fields(kind.name, fields)
    write_lines([f"KIND:     {kind.name}", f"VERSION:  {kind.api_version}", ""])
    if fields:
        write_lines([f"FIELD:    {fields[-1]}", ""])
    write_lines(
        ["FIELDS:", *(f"  {name}" for name in subfields)]
        if subfields
        else ["This field has no subfields."]
    )
