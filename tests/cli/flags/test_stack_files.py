"""The guess whether Compose files have a build section, which starts the builder's inspection."""

import os

import pytest

from swarmpy.cli.flags.stack import may_have_builds


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("services:\n  web:\n    build: .\n", True),
        ('{"services": {"web": {"build": "."}}}', True),
        ("services:\n  web:\n    # build: .\n    image: prebuild:1\n", False),
    ],
)
def test_the_default_file_is_searched(tmp_path, monkeypatch, text, expected) -> None:
    (tmp_path / "compose.yaml").write_text(text)
    monkeypatch.chdir(tmp_path)
    assert may_have_builds(None) is expected


def test_a_pipe_and_a_missing_file_are_left_to_the_loader(tmp_path) -> None:
    os.mkfifo(tmp_path / "pipe")
    assert not may_have_builds([tmp_path / "pipe", tmp_path / "missing"])
