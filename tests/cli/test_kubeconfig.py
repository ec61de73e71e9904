"""`swarmpy kubeconfig` keeps other contexts, and checks its input before it contacts the swarm."""

import pytest

from swarmpy.cli.commands.access.kubeconfig import write_kubeconfig
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.kubeconfig import SECTIONS, merged


def config(name, value):
    entries = {section: [{"name": name, "value": value}] for section in SECTIONS}
    return {**entries, "current-context": name}


def test_merging_replaces_only_the_entries_with_the_same_name():
    existing = merged({**config("other", 1), "preferences": {"colors": True}}, config("swarmpy", 2))
    result = merged(existing, config("swarmpy", 3))
    for section in SECTIONS:
        assert result[section] == [{"name": "other", "value": 1}, {"name": "swarmpy", "value": 3}]
    assert (result["current-context"], result["preferences"]) == ("swarmpy", {"colors": True})


@pytest.mark.parametrize(
    ("text", "flags", "message"),
    [
        ("token: [secret", {}, "is not valid YAML"),
        ("kind: Deployment", {}, "is not a kubeconfig"),
        ("services: {}", {}, "is not a kubeconfig"),
        ("users: 3", {}, "is not a kubeconfig"),
        ("", {"account": "ci"}, "expected NAMESPACE:NAME"),
        ("", {"duration": "9000h"}, "at most 8760h"),
        ("", {"server": "example"}, "invalid address"),
    ],
)
def test_bad_input_leaves_the_file_unchanged(tmp_path, monkeypatch, text, flags, message):
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/none.sock")
    path = tmp_path / "config"
    path.write_text(text)
    with pytest.raises(InvalidInput) as raised:
        write_kubeconfig(str(path), **flags)
    assert message in raised.value.message
    assert "secret" not in raised.value.message.replace(str(path), "")
    assert path.read_text() == text
