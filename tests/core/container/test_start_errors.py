"""Engine errors at container start are reduced to a one-line cause."""

import pytest

from swarmpy.core.container.messages import describe_start_error

RUNC = (
    "could not start the container: failed to create shim task: OCI runtime create failed: runc "
    "create failed: unable to start container process: "
)


@pytest.mark.parametrize(
    ("message", "meaning"),
    [
        (f'{RUNC}exec: "x": executable file not found in $PATH: unknown',
         "command not found in the image: x"),
        (f'{RUNC}exec: "/a/x": stat /a/x: no such file or directory: unknown',
         "command not found in the image: /a/x"),
        (f'{RUNC}exec: "/etc": permission denied: unknown',
         "command is not executable: /etc"),
        (f'{RUNC}exec: "/etc": is a directory: unknown',
         "command is not executable: /etc"),
        (f"{RUNC}exec /app: exec format error", "command was built for a different platform: /app"),
        ("could not start the container: unable to find user joe: no matching entries",
         "user joe not found in the image"),
        ("could not create the container of web: Cannot mkdir: /etc/passwd is not a directory",
         "invalid working directory: /etc/passwd"),
        ('could not start the container: could not select device driver "" with capabilities: '
         "[[gpu]]", 'the node\'s engine has no driver "" for the requested devices'),
        ("could not create it: something new", "could not create it: something new"),
    ],
)  # fmt: skip
def test_start_errors(message: str, meaning: str) -> None:
    assert describe_start_error(message) == meaning
