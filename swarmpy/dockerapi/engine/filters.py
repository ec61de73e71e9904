"""Parses the `filters` query parameter."""

from starlette.requests import Request

from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.request_body import parse_object


def filters_of(request: Request) -> dict[str, list[str]]:
    """Accept both encodings: {"name": ["x"]} and {"name": {"x": true}}."""
    parsed = parse_object((request.query_params.get("filters") or "{}").encode())
    for values in parsed.values():
        if not isinstance(values, list | dict) or not all(isinstance(v, str) for v in values):
            raise DockerError(400, "invalid filter")
    return {key: list(values) for key, values in parsed.items()}
