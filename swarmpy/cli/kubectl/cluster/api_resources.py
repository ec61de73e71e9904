"""`kubectl api-resources`: list the supported resource types."""

from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.kubernetes.encode.kinds import KINDS

app = verb()


@app.command(cls=Verb)
def api_resources() -> None:
    """List the supported resource types and their short names."""
    rows = [
        [
            kind.plural,
            ",".join(kind.short_names),
            kind.api_version,
            str(kind.has_namespace),
            kind.name,
        ]
        for kind in sorted(KINDS, key=lambda kind: (kind.group, kind.plural))
        if not kind.refusal
    ]
    write_lines(align_rows([["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND"], *rows])[0])
