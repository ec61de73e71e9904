"""The file of `--env-file` for a repository, in the forms in which people write it."""

import os
import subprocess

import pytest

from swarmpy.cli.flags.credentials import read_credentials
from swarmpy.errors import InvalidInput

PLAIN = "ID=key\nSECRET=a/b+c=\n"


@pytest.fixture
def read(tmp_path, monkeypatch):
    monkeypatch.setenv("OUTER", "from outside")
    monkeypatch.setenv("HOME", "/home/ann")

    def read(content, *texts):
        data = content if isinstance(content, bytes) else content.encode()
        (tmp_path / "s3.env").write_bytes(data)
        return read_credentials(texts, [str(tmp_path / "s3.env")])

    return read


@pytest.mark.parametrize(
    "text",
    [
        "K=a/b+c==",
        "K=",
        "K= # none",
        "K=#a#b",
        "K=a # it's a comment",
        "\t export  K=a  ",
        "#!/bin/sh\nset -a\nK=a\nset +a",
        "K='a $OUTER #b \\n \"'",
        'K="a #b \\n \\" \\$OUTER \\\\ \'" # c',
        "K='it'\\''s'",
        "K='$(a)'",
        "K=a\\$b\\ c",
        "K=$OUTER",
        'K="${OUTER}/x"',
        "K=${UNSET:-b}",
        "A=b\nK=$A",
        "K=~/key.json",
        "K=~~a",
        "K='{\n  \"a\": 1\n}'",
        "export A=b K=c",
        "export A=b \\\n  K=c",
        "K=a; export K",
        'export K="a";',
        "A=b\nK=c\nexport A K",
        "K=a\nK=b",
    ],
)
def test_a_value_is_what_a_shell_reads(read, text):
    script = f'{text}\nprintf %s "$K"'
    assert read(text)["K"] == subprocess.check_output(["sh", "-c", script], text=True)


@pytest.mark.parametrize(
    "value",
    [
        "a$unset",
        "a$$1",
        "a$_",
        "a b",
        "it's",
        '"a',
        "a\\b",
        "a\\",
        "sv=1&sig=x",
        "a;b",
        "a(b",
        "a<b",
    ],
)
def test_what_a_shell_would_damage_is_taken_literally_with_a_warning(read, capsys, value):
    assert read(f"# keys\nK={value}\nL='x'\n") == {"K": value, "L": "x"}
    warning = capsys.readouterr().err
    assert "s3.env:2: the value of K" in warning
    assert value not in warning.rpartition("s3.env")[2]


@pytest.mark.parametrize(("value", "expected"), [('a"b"c', "abc"), ("a;", "a"), ("a\\!", "a!")])
def test_an_unquoted_value_that_a_shell_changes_gets_a_warning(read, capsys, value, expected):
    assert read(f"K={value}") == {"K": expected}
    assert "as a shell reads it" in capsys.readouterr().err


@pytest.mark.parametrize(
    "content",
    [
        PLAIN.rstrip(),
        PLAIN.replace("\n", "\r\n"),
        PLAIN.replace("\n", "\r"),
        PLAIN.encode("utf-8-sig"),
        PLAIN.replace("\n", "\r\n").encode("utf-16"),
        'ID = key\n\nexport SECRET = "a/b+c="\r\n',
    ],
)
def test_editors_do_not_change_the_values(read, capsys, content):
    assert read(content) == {"ID": "key", "SECRET": "a/b+c="}
    assert not capsys.readouterr().err


def test_a_name_alone_is_taken_from_the_environment_and_arguments_win(read):
    assert read("OUTER\nUNSET\nK=a", "K=b") == {"OUTER": os.environ["OUTER"], "K": "b"}


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("[default]\naws_secret_access_key = hush", ":1: .*AWS credentials file"),
        ("A=b\nK: hush", ":2: expected NAME=VALUE"),
        ('$env:K = "hush"', ":1: expected NAME=VALUE"),
        ("export K=$(pass show hush)", "K is a command"),
        ('K="`cat hush`" # c', "K is a command"),
    ],
)
def test_other_content_is_refused_without_quoting_it(read, text, error):
    with pytest.raises(InvalidInput, match=error) as raised:
        read(text)
    assert "hush" not in raised.value.message.rpartition("s3.env")[2]
