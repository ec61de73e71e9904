"""Which configs and secrets a container cannot read, or has failed to change."""

import pytest

from swarmpy.core.status.file_access import failed_writes, is_unreadable
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference


@pytest.mark.parametrize(
    ("user", "groups", "owner", "mode", "expected"),
    [
        ("", [], (7, 7), 0o400, False),
        ("root", [], (7, 7), 0o400, False),
        ("0:5", [], (7, 7), 0, False),
        ("5:5", [], (0, 0), 0o444, False),
        ("5:5", [], (0, 0), 0o400, True),
        ("5:5", [], (0, 0), 0o440, True),
        ("5:5", [], (0, 0), 0, True),
        ("5:5", [], (5, 0), 0o400, False),
        ("5:5", [], (5, 0), 0o044, True),  # the owner has only the owner's permissions
        ("5:5", [], (0, 5), 0o440, False),
        ("5:5", [], (0, 5), 0o404, True),
        ("5:root", [], (0, 0), 0o440, False),
        ("5:5", ["7"], (0, 7), 0o440, False),
        ("5:5", ["8"], (0, 7), 0o440, True),
        ("5:5", ["staff"], (0, 7), 0o440, False),
        ("5:staff", [], (0, 7), 0o440, False),
        ("5", [], (0, 7), 0o440, False),  # the image gives it its groups
        ("5", [], (0, 7), 0o404, False),
        ("5", [], (7, 7), 0o600, True),
        ("app", [], (0, 0), 0o400, True),
        ("app", [], (0, 0), 0o440, False),
        ("app", [], (7, 0), 0o400, False),
        ("app", [], (7, 0), 0o200, True),
        ("app:5", [], (0, 0), 0o440, True),
    ],
)
def test_a_file_is_unreadable_only_if_no_image_could_allow_it(user, groups, owner, mode, expected):
    container = ContainerSpec(user=user)
    container.host.groups.extend(groups)
    file = FileReference(uid=owner[0], gid=owner[1], mode=mode, no_permissions=not mode)
    assert is_unreadable(file, container) == expected


@pytest.mark.parametrize(
    ("line", "is_found"),
    [
        ("chown: /etc/app.conf: Read-only file system", True),
        ("chmod: changing permissions of './app.conf': Read-only file system", True),
        ("sed: can't move '/etc/app.confAb12Cd' to '/etc/app.conf': Resource busy", True),
        ("sed: cannot rename /etc/sedAb12Cd: Device or resource busy", True),
        ("Error: EROFS: read-only file system, open '/etc/app.conf'", True),
        ("sed: cannot rename /srv/sedAb12Cd: Device or resource busy", False),
        ("touch: /etc/app.conf.lock: Read-only file system", False),
        ("touch: /srv/etc/app.conf: Read-only file system", False),
        ("invalid port in /etc/app.conf", False),
    ],
)
def test_a_write_error_counts_only_if_it_names_the_file(line, is_found):
    file = FileReference(target="/etc/app.conf")
    task = TaskSpec(containers=[ContainerSpec(configs=[file])])
    assert failed_writes(task, ["starting", line]) == ([file] if is_found else [])
