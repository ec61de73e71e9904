"""Returns the managers' warnings as HTTP Warning headers, which kubectl prints."""

import json
from collections.abc import Iterable

from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from swarmpy.client.transport.consent import accepting
from swarmpy.core.findings.finding import merged
from swarmpy.core.findings.risks import RISKS
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.rpc import call_warnings


class WarningHeaders:
    """ASGI middleware: adds a header for each warning reported before the response starts."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        found: list[Finding] = []

        async def send_with_warnings(message: Message) -> None:
            if message["type"] == "http.response.start":
                coded = call_warnings.header_texts(merged(one for one in found if one.code))
                texts = [text.decode(errors="ignore") for text in coded]
                texts += (one.message for one in found if not one.code)  # the leader limits these
                values = (f"299 - {json.dumps(text)}".encode() for text in dict.fromkeys(texts))
                message["headers"] = [
                    *message["headers"],
                    *((b"warning", value) for value in values),
                ]
            await send(message)

        # Kubernetes' rules apply, so a risk is a warning too.
        with call_warnings.reported_to(found.append), accepting(RISKS):
            await self._app(scope, receive, send_with_warnings)


def with_warnings(response: Response, warnings: Iterable[str]) -> Response:
    for warning in dict.fromkeys(warnings):
        response.raw_headers.append((b"warning", f"299 - {json.dumps(warning)}".encode()))
    return response
