"""Docker's error responses: a status code and the body `{"message": "..."}`."""

from collections.abc import Callable, Mapping
from typing import Any

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from swarmpy import errors

STATUSES: Mapping[type[errors.SwarmPyError], int] = {
    errors.InvalidInput: 400,
    errors.Ambiguous: 400,
    errors.StateConflict: 400,
    errors.WrongState: 400,
    errors.TokenRefused: 401,
    errors.PermissionDenied: 403,
    errors.NotFound: 404,
    errors.AlreadyExists: 409,
    errors.Conflict: 500,
    errors.Locked: 503,
    errors.Unavailable: 503,
}
"""The most specific class of an error decides. Any other error has status 500."""
OUT_OF_SEQUENCE = "rpc error: code = Unknown desc = update out of sequence"
"""The message for a stale version. Clients match this text to decide whether to retry."""
RPC_STATUSES = {
    "InvalidArgument": 400,
    "FailedPrecondition": 400,
    "NotFound": 404,
    "AlreadyExists": 409,
    "Unimplemented": 501,
}


class DockerError(Exception):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


def rpc_error(code: str, description: str) -> DockerError:
    """Return an error in the form in which Docker passes on those of its swarm manager."""
    return DockerError(RPC_STATUSES[code], f"rpc error: code = {code} desc = {description}")


def to_docker_error(error: Exception) -> DockerError:
    """Convert a DockerError, SwarmPyError or HTTPException."""
    if isinstance(error, DockerError):
        return error
    if isinstance(error, HTTPException):
        message = "page not found" if error.status_code == 404 else error.detail
        return DockerError(error.status_code, message)
    assert isinstance(error, errors.SwarmPyError), error
    if isinstance(error, errors.Conflict):
        return DockerError(500, OUT_OF_SEQUENCE)
    status = next((STATUSES[cls] for cls in type(error).__mro__ if cls in STATUSES), 500)
    remedy = f" ({error.remedy})" if error.remedy else ""
    return DockerError(status, error.message + remedy)


def error_response(error: Exception) -> Response:
    converted = to_docker_error(error)
    message = converted.message.encode(errors="replace").decode()  # it may quote invalid input
    return JSONResponse({"message": message}, converted.status)


async def _handle(_request: Request, error: Exception) -> Response:
    return error_response(error)


EXCEPTION_HANDLERS: Mapping[Any, Callable[[Request, Exception], Any]] = dict.fromkeys(
    (DockerError, errors.SwarmPyError, HTTPException), _handle
)
