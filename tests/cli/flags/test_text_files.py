"""Every flag that reads a text file accepts the same encodings, and replaces no invalid byte."""

from pathlib import Path

import pytest

from swarmpy.cli.commands.stack_env import _read_env_files
from swarmpy.cli.commands.volume.repository import read_password
from swarmpy.cli.flags.acme_dns import _read_credentials
from swarmpy.cli.flags.credentials import read_credentials
from swarmpy.cli.flags.parse import read_secret_text, variables
from swarmpy.errors import InvalidInput

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-32"]
READERS = {
    "service create": lambda file: variables([], [file]),
    "repository add": lambda file: read_credentials([], [file]),
    "stack env set": lambda file: _read_env_files([Path(file)]),
    "DNS credentials": _read_credentials,
}
each_reader = pytest.mark.parametrize("read", READERS.values(), ids=READERS)


@pytest.fixture
def saved(tmp_path):
    def saved(data):
        (tmp_path / "file").write_bytes(data)
        return str(tmp_path / "file")

    return saved


@each_reader
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"], ids=ascii)
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_variables_are_read_as_editors_save_them(saved, read, encoding, newline):
    text = newline.join(["token=s\xe9same", "# caf\xe9", "other=1", ""])
    assert read(saved(text.encode(encoding))) == {"token": "s\xe9same", "other": "1"}


@each_reader
def test_a_comment_may_have_an_invalid_byte(saved, read):
    assert read(saved(b"# caf\xe9\ntoken=1\n")) == {"token": "1"}


@each_reader
@pytest.mark.parametrize("line", [b"token=hidden\xe9", b"tok\xe9n=hidden"])
def test_an_invalid_byte_in_a_name_or_value_is_an_error_that_names_the_encoding(saved, read, line):
    with pytest.raises(InvalidInput, match="is not UTF-8") as raised:
        read(saved(b"other=1\n" + line))
    assert "hidden" not in raised.value.message


@pytest.mark.parametrize("read", [read_password, lambda file: read_secret_text(file, "--key")])
def test_a_key_is_read_exactly_or_not_at_all(saved, read):
    assert {read(saved("s\xe9same".encode(encoding))) for encoding in ENCODINGS} == {"s\xe9same"}
    with pytest.raises(InvalidInput, match=":1: the text is not UTF-8"):
        read(saved(b"s\xe9same"))
    with pytest.raises(InvalidInput, match="is not UTF-16"):
        read(saved("key".encode("utf-16")[:-1]))
