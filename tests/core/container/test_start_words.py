"""What engines say when a container cannot start, in one line for people."""

from __future__ import annotations

import pytest

from swarmpy.core.container.messages import why_refused

RUNC = (
    "could not start the container: failed to create shim task: OCI runtime create failed: runc "
    "create failed: unable to start container process: "
)


@pytest.mark.parametrize(
    ("words", "meaning"),
    [
        (f'{RUNC}exec: "x": executable file not found in $PATH: unknown',
         "its image has no such command: x"),
        (f'{RUNC}exec: "/a/x": stat /a/x: no such file or directory: unknown',
         "its image has no such command: /a/x"),
        (f'{RUNC}exec: "/etc": permission denied: unknown',
         "its command is there, and cannot be executed: /etc"),
        (f'{RUNC}exec: "/etc": is a directory: unknown',
         "its command is there, and cannot be executed: /etc"),
        (f"{RUNC}exec /app: exec format error", "its command is for another kind of machine: /app"),
        ("could not start the container: unable to find user joe: no matching entries",
         "its image has no user joe"),
        ("could not create the container of web: Cannot mkdir: /etc/passwd is not a directory",
         "its working directory cannot be used: /etc/passwd"),
        ('could not start the container: could not select device driver "" with capabilities: '
         "[[gpu]]", 'its node\'s engine has no driver "" for the devices it asks for'),
        ("could not create it: something new", "could not create it: something new"),
    ],
)  # fmt: skip
def test_words(words: str, meaning: str) -> None:
    assert why_refused(words) == meaning
