"""The child process that checks a URL, sends one message with Apprise, or sends one heartbeat.

It reads a JSON request from standard input and writes a JSON reply. The messages of Apprise and of
servers can quote the URL, so a reply has only texts of this module and status codes.
"""

# ruff: noqa: PLC0415  a heartbeat does not load Apprise

import inspect
import json
import logging
import re
import signal
import smtplib
import socket
import ssl
import sys
import time
from contextlib import redirect_stdout
from typing import Any, Final
from urllib.parse import unquote

from swarmpy.security.private_cas import relax_libraries

LIFETIME_S: Final = 120
"""Ends a process whose daemon was killed."""
PING_TIMEOUT_S: Final = 10
RECIPIENTS_S: Final = 12
"""No further recipient is tried after this time, so that the reply comes before the timeout."""
SERVICES_PAGE: Final = "see docs/operations/notifications.md"

LOCAL_SCHEMES: Final = frozenset({
    "blink1", "cups", "dbus", "gio", "glib", "gnome", "kde", "macosx", "qt", "syslog", "windows",
})  # fmt: skip
"""They act on whichever host is the leader."""
FILE_SCHEMES: Final = frozenset({"vapid"})
FILE_PARAMETERS: Final = frozenset({"keyfile", "subfile", "pgpkey", "pgppub", "pgpprv"})

VERBATIM_SCHEMES: Final = frozenset({"mailto", "json", "xml", "form", "ntfy"})
"""These have no @mentions, so text is sent unchanged and its commands can be copied."""
MARKDOWN_SCHEMES: Final = frozenset({"discord", "fluxer", "guilded", "mmost", "stoat"})
"""They render Markdown also in what Apprise sends as text."""
KEY_ATTRIBUTES: Final = ("dedup", "alias", "entity_id", "external_id", "thirdparty")
"""Where Apprise's plugins hold the key of an incident."""
_MENTION_OR_LINK: Final = re.compile(r"(?<=@)(?=\S)|(?<=<)(?=\S)|(?<=\])(?=\()")
_ZERO_WIDTH_SPACE: Final = "\u200b"
_TYPES: Final = ("success", "warning", "failure")
"""Apprise's notification types, by severity."""
_CAUSES: Final = (
    (ssl.SSLCertVerificationError, "its TLS certificate is not trusted"),
    (ssl.SSLError, "the TLS handshake failed"),
    (socket.gaierror, "its host name cannot be resolved"),
    (ConnectionRefusedError, "it refused the connection"),
    (TimeoutError, "it did not respond in time"),
    (smtplib.SMTPAuthenticationError, "the mail server refused the user name or password"),
    (smtplib.SMTPRecipientsRefused, "the mail server refused the recipient"),
    (smtplib.SMTPSenderRefused, "the mail server refused the sender"),
    (smtplib.SMTPNotSupportedError, "the mail server does not offer STARTTLS or authentication"),
    (smtplib.SMTPResponseException, "the mail server refused the message"),
    (OSError, "the connection failed"),
)


class Failure(Exception):
    def __init__(self, error: str, remedy: str = "") -> None:
        self.reply = {"error": error, "remedy": remedy}


def cause_of(error: BaseException | None) -> str:
    """Return the most specific description of an exception and its causes, or ""."""
    chain: list[BaseException] = []
    while error is not None and error not in chain:
        chain.append(error)
        error = error.__cause__ or error.__context__
    found = (text for kind, text in _CAUSES if any(isinstance(one, kind) for one in chain))
    return next(found, "")


class CauseRecorder(logging.Handler):
    """Finds out why a delivery failed. Apprise only logs that, while it handles the exception."""

    cause = "Apprise could not deliver the message"

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage() if record.levelno > logging.DEBUG else ""
        if status := re.search(r"error=([1-5]\d\d)\b", text):
            self.cause = f"it responded with HTTP status {status[1]}"
        else:
            self.cause = cause_of(sys.exception()) or self.cause


def load_service(url: str) -> Any:
    """Return Apprise's plugin for a URL, unless it would use this host's devices or files."""
    import apprise

    scheme = url.partition("://")[0].strip().lower()
    if scheme in LOCAL_SCHEMES:
        remedy = f"use mail, a chat service, a webhook or rsyslog://; {SERVICES_PAGE}"
        raise Failure(f"url: {scheme}:// acts on the manager's own host", remedy)
    reads_files = Failure(
        "url: it names a template, key or other file, which the managers would have to read",
        f"use a URL without files; {SERVICES_PAGE}",
    )
    parsed = apprise.plugins.url_to_dict(url) or {}  # type: ignore[no-untyped-call]
    if scheme in FILE_SCHEMES or not FILE_PARAMETERS.isdisjoint(parsed.get("qsd", ())):
        raise reads_files
    asset = apprise.AppriseAsset(
        app_id="SwarmPy",
        app_desc="SwarmPy",
        allow_templates=False,
        async_mode=False,
        interpret_emojis=False,
        pem_autogen=False,
        pgp_autogen=False,
    )
    service = apprise.Apprise.instantiate(url, asset=asset) if parsed else None
    if service is None:
        hint = "for a webhook write json:// or jsons://; " if scheme in {"http", "https"} else ""
        raise Failure(
            "url: Apprise does not support its scheme, or a part of it is missing or invalid",
            hint + SERVICES_PAGE,
        )
    values = vars(service).values()
    if any(isinstance(value, apprise.AppriseAttachment) and len(value) for value in values):
        raise reads_files
    return service


def _schemes(service: Any) -> set[str]:
    names = (service.protocol, service.secure_protocol)
    return {one for name in names if name for one in ([name] if isinstance(name, str) else name)}


def literal_text(service: Any, text: str) -> str:
    """Return text that a service shows as it is. Apprise escapes it for HTML and Markdown."""
    import apprise

    schemes = _schemes(service)
    if schemes & VERBATIM_SCHEMES:
        return text
    text = _MENTION_OR_LINK.sub(_ZERO_WIDTH_SPACE, text)
    if schemes & MARKDOWN_SCHEMES and service.resolve_format("text") == apprise.NotifyFormat.TEXT:
        return re.sub(r"[\\`*_~|\[\]]", r"\\\g<0>", text)
    return text


def send(service: Any, request: dict[str, Any]) -> str:
    """Return why the delivery has failed, or ""."""
    import apprise

    recorder, logger = CauseRecorder(), logging.getLogger("apprise")
    logger.addHandler(recorder)
    logger.setLevel(logging.DEBUG)  # the level at which a mail server's refusal is logged
    service.optional = False  # it would turn a failure into a success
    if service.overflow_mode == apprise.OverflowMode.UPSTREAM:  # which refuses a long message
        service.overflow_mode = apprise.OverflowMode.TRUNCATE
    services = apprise.Apprise(asset=service.asset)
    services.add(service)
    text, kind = literal_text(service, request["body"]), _TYPES[request["severity"]]
    is_sent = services.notify(text, request["title"], kind, body_format=apprise.NotifyFormat.TEXT)
    return "" if is_sent else recorder.cause


def send_to_each(service: Any, request: dict[str, Any]) -> list[tuple[int, str]]:
    """Send to one recipient at a time, and return the number and the error of each that failed."""
    if "mailto" in _schemes(service):  # Apprise counts a refused copy as a failure of the whole
        names = dict.fromkeys(service.cc | service.bcc, False) | {a: n for n, a in service.targets}
        addresses = sorted(sorted(names), key=unquote(request["url"]).rfind)
        service.targets = [(names[address], address) for address in addresses]
        service.cc, service.bcc, service.request_rate_per_sec = set(), set(), 0
    lists = (getattr(service, name, None) for name in ("targets", "topics", "channels", "rooms"))
    # The length of a plugin is its number of requests. Recipients that share one stay together.
    targets = next((one for one in lists if isinstance(one, list) and len(one) == len(service)), [])
    failed, is_delivered, deadline_s = [], False, time.monotonic() + RECIPIENTS_S
    for number, part in enumerate([[target] for target in targets] or [[]], 1):
        if request.get("only", 0) in {0, number} and number not in request.get("skip", ()):
            targets[:] = part
            is_late = is_delivered and time.monotonic() > deadline_s
            if error := "it did not respond in time" if is_late else send(service, request):
                failed.append((number, error))
            is_delivered |= not error
    if failed and not is_delivered:
        raise Failure(failed[0][1])
    return failed


def send_for_incident(service: Any, request: dict[str, Any]) -> None:
    """Open or close an incident. Its key and the action replace those of the URL."""
    import requests

    key, is_closing = request["incident"], request["severity"] == 0
    setattr(service, next(name for name in KEY_ATTRIBUTES if hasattr(service, name)), key)
    service.action, service.status = "map", None
    if hasattr(service, "alias"):  # Opsgenie and Jira; Apprise closes only by stored request ids
        service.action, service.batch_size = "new", 50  # a repeated alias adds no responders
        is_critical = _TYPES[request["severity"]] == "failure"
        if is_critical and not service.parse_url(request["url"]).get("priority"):
            service.priority = 1  # sent as P1, although Apprise calls it "low"
        bases = getattr(inspect.getmodule(service), f"{service.service_name.upper()}_API_LOOKUP")
        url = f"{bases[service.region_name]}/{key}/close?identifierType=alias"
        if is_closing:
            service.send = lambda **_: service._fetch(requests.post, url, {})[0]  # noqa: SLF001
    if (error := send(service, request)) and not (is_closing and error.endswith("status 404")):
        raise Failure(error)


def ping(url: str) -> None:
    import requests

    with requests.get(url, timeout=PING_TIMEOUT_S, stream=True) as response:
        if not 200 <= response.status_code < 300:
            raise Failure(f"it responded with HTTP status {response.status_code}")


def handle(request: dict[str, Any]) -> dict[str, Any]:
    relax_libraries()
    try:
        if request["action"] == "ping":
            ping(request["url"])
            return {"service": "HTTP"}
        service = load_service(request["url"])
        if request.get("incident"):
            send_for_incident(service, request)
        elif request["action"] == "send" and (failed := send_to_each(service, request)):
            return {"failed": failed}
        return {"service": str(service.service_name)}
    except Failure as failure:
        return failure.reply
    except Exception as error:  # noqa: BLE001  its text may quote the URL
        return Failure(cause_of(error) or f"it failed with {type(error).__name__}").reply


if __name__ == "__main__":
    signal.alarm(LIFETIME_S)
    with redirect_stdout(sys.stderr):
        reply = handle(json.load(sys.stdin))
    json.dump(reply, sys.stdout)
