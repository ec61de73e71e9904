"""Renders local replies: the responses that the router generates itself."""

from http import HTTPStatus

from swarmpy.core.routes import refusals
from swarmpy.core.routes.filter import LocalReply


def reply_body(reply: LocalReply, request_id: bytes) -> bytes:
    """Return the body. It includes the request id, for lookup in the access log."""
    if reply.text:
        return reply.text
    text = b"%d %b\nrequest %b\n" % (reply.status, _phrase(reply.status), request_id)
    return text if reply.refusal is None else text + reply.refusal.reason.encode() + b"\n"


def explained_reply(status: int, reason: bytes, request_id: bytes) -> LocalReply:
    """Return a reply whose body ends with the reason."""
    return LocalReply(status, text=reply_body(LocalReply(status), request_id) + reason + b"\n")


def maintenance_reply(page: bytes) -> LocalReply:
    reply = LocalReply(503, b"Retry-After: 30\r\n", page, b"text/html; charset=utf-8")
    reply.refusal = refusals.NO_TASK
    return reply


def render_reply(
    reply: LocalReply, request_id: bytes, *, has_body: bool, keep_alive: bool
) -> bytes:
    """Return the complete HTTP/1.1 response."""
    text = reply_body(reply, request_id)
    head = (
        b"HTTP/1.1 %d %b\r\n%bContent-Type: %b\r\nContent-Length: %d\r\n"
        b"Cache-Control: no-store\r\nX-Request-Id: %b\r\n%b\r\n"
    ) % (
        reply.status,
        _phrase(reply.status),
        reply.lines,
        reply.content_type,
        len(text),
        request_id,
        b"" if keep_alive else b"Connection: close\r\n",
    )
    return head + text if has_body else head


def _phrase(status: int) -> bytes:
    return HTTPStatus(status).phrase.encode()
