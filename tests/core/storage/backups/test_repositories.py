"""The validation of repositories, and the hiding of their credentials."""

import pytest

from swarmpy.core.storage.backups.repositories import hide_credentials, validate_repository
from swarmpy.errors import InvalidInput
from swarmpy.pb.backups_pb2 import RepositoryAccess


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"location": "backups"}, "expected an absolute path"),
        ({"location": "https://user:hidden@host/"}, r"user:\*\*\*@host"),
        ({"location": "s3:http://127.0.0.1/b"}, "lacks AWS_ACCESS_KEY_ID and AWS_SECRET"),
        ({"password": ""}, "password: is empty"),
        ({"password": "a\0"}, "NUL"),
        ({"environment": {"RESTIC_PASSWORD_COMMAND": "x"}}, "sets RESTIC_PASSWORD_COMMAND"),
        ({"environment": {"A B": "x"}}, "invalid variable name"),
    ],
)
def test_an_invalid_repository_is_refused(fields, message):
    access = RepositoryAccess(**{"location": "/backups", "password": "p", **fields})
    with pytest.raises(InvalidInput, match=message):
        validate_repository("main", access, node_credentials=False)


def test_a_message_loses_every_credential():
    access = RepositoryAccess(
        location="rest:https://u:p@w@host/", password="password", environment={"K": "the-key"}
    )
    text = "password, the-key at rest:https://u:p@w@host/config"
    assert hide_credentials(text, access) == "***, *** at rest:https://u:***@host/config"
