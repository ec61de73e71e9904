"""Golden outputs for the manifests in `cases`: each has a .txt file with its decoded form.

To re-record them, run `python -m tests.kubernetes.decode.recorded` and review the diff.
"""

from pathlib import Path

import yaml
from google.protobuf.json_format import MessageToDict

from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.decode.load import load_objects

CASES = sorted(
    path for path in (Path(__file__).parent / "cases").iterdir() if path.suffix != ".txt"
)


def outcome(path: Path) -> str:
    """Return a manifest's warnings and request as text, or its errors."""
    try:
        loaded = load_objects([(path.name, path.read_text())])
    except SwarmPyError as error:
        return f"{type(error).__name__}\n{error.message}\n"
    warnings = [f"warning: {warning}\n" for warning in loaded.warnings]
    objects = [f"{obj.kind}/{obj.name}\n" for obj in loaded.builder.objects]
    fields = MessageToDict(loaded.builder.request(), preserving_proto_field_name=True)
    return "".join([*warnings, *objects, yaml.safe_dump(fields, width=100, allow_unicode=True)])


if __name__ == "__main__":
    for case in CASES:
        case.with_suffix(".txt").write_text(outcome(case))
