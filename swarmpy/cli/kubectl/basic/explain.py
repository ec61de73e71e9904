"""`kubectl explain`: list the fields of a resource type that SwarmPy recognizes."""

from typing import Annotated

import typer

from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.kinds import KINDS
from swarmpy.kubernetes.decode.objects import known_fields
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.update.resource import schema_for

app = verb()


@app.command(cls=Verb)
def explain(path: Annotated[str, typer.Argument(metavar="KIND[.FIELD...]")]) -> None:
    """List the supported fields of a resource type, or of one of its fields.

    Example: explain pod.spec.containers
    """
    resource_type, *fields = path.split(".")
    kind = find_kind(resource_type)
    if kind.name not in KINDS and (kind.refusal or not kind.is_stored):
        raise InvalidInput(f"{kind.plural} are created by the swarm and have no manifest fields")
    subfields = (
        known_fields(kind.name, fields) if kind.name in KINDS else _schema_fields(kind, fields)
    )
    write_lines([f"KIND:     {kind.name}", f"VERSION:  {kind.api_version}", ""])
    if fields:
        write_lines([f"FIELD:    {fields[-1]}", ""])
    write_lines(
        ["FIELDS:", *(f"  {name}" for name in subfields)]
        if subfields
        else ["This field has no subfields."]
    )


def _schema_fields(kind: ResourceType, path: list[str]) -> list[str]:
    schema = schema_for(kind)
    for name in path:
        if name not in schema.properties:
            remedy = ", ".join(sorted(schema.properties))
            raise InvalidInput(f"{kind.name} has no field {name!r} there", remedy=remedy)
        schema = schema.properties[name].items or schema.properties[name]
    return sorted(schema.properties)
