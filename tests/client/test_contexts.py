"""The file of contexts, the order of precedence, and the managers that a TLS context learns."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport import contexts
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.contexts import Context
from swarmpy.client.transport.targets import SshManagers, contexts_file
from swarmpy.errors import InvalidInput, NotFound
from tests.client.test_remote import advertise, install_authority, issue

GOLDEN = Path(__file__).parent / "golden/contexts-v1.json"
"""Written by the first version with contexts. Never change it."""


@pytest.fixture
def golden(no_contexts):
    no_contexts.parent.mkdir(parents=True)
    return shutil.copy(GOLDEN, no_contexts)


def test_the_suite_does_not_see_the_developers_contexts():
    assert "swarmpy-config-" in str(contexts_file())
    assert selected_context() is None


def test_the_first_format_is_read_and_written_unchanged(golden):
    with contexts.edit() as stored:
        production = stored.get(stored.current)
    assert production.cluster_id == "rmz0v4ss5x94o420"
    assert production.target == SshManagers(("ssh://deploy@host2:2222", "ssh://root@host1"))
    assert golden.read_bytes() == GOLDEN.read_bytes()
    assert golden.stat().st_mode & 0o777 == 0o600
    assert os.listdir(golden.parent) == ["contexts.json"]  # noqa: PTH208


@pytest.mark.parametrize(
    ("name", "environment", "expected"),
    [
        (None, {}, "production"),
        (None, {"SWARMPY_CONTEXT": "ci"}, "ci"),
        (None, {"SWARMPY_CONTEXT": "default"}, None),
        (None, {"SWARMPY_CONTEXT": "ci", "SWARMPY_HOST": "m1"}, None),
        ("ci", {"SWARMPY_CONTEXT": "production", "SWARMPY_HOST": "m1"}, "ci"),
    ],
)
def test_order_of_precedence(golden, monkeypatch, name, environment, expected):
    for variable, value in environment.items():
        monkeypatch.setenv(variable, value)
    assert getattr(selected_context(name), "name", None) == expected


def test_a_missing_context_never_falls_back_to_the_local_node(no_contexts, monkeypatch):
    monkeypatch.setenv("SWARMPY_CONTEXT", "typo")
    with pytest.raises(NotFound, match="no context is named 'typo'"):
        selected_context()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "not a valid file"),
        ("[]", "expected an object"),
        ("{}", "no version"),
        ('{"version": 2}', "has format 2"),
        ('{"version": 1, "contexts": {"a": {}}}', "invalid address"),
        ('{"version": 1, "contexts": {"a": {"host": "m1", "managers": "m2"}}}', "wrong type"),
        pytest.param("[" * 100_000, "not a valid file", id="nested"),
    ],
)
def test_a_damaged_or_newer_file_is_reported_and_kept(golden, text, message):
    golden.write_text(text)
    with pytest.raises(InvalidInput, match=message) as caught, contexts.edit():
        pass
    assert str(golden) in caught.value.message
    assert golden.read_text() == text


def test_concurrent_writers_lose_nothing(no_contexts):
    def create(number):
        with contexts.edit() as stored:
            stored.contexts[f"c{number}"] = Context(f"c{number}", "ssh://m1")

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(16)))
    assert len(contexts.load().contexts) == 16


async def test_an_address_and_a_context_exclude_each_other():
    with pytest.raises(InvalidInput, match="both an address and a context"):
        await Client.connect("m1", context="ci")


async def test_a_tls_context_learns_the_managers_and_survives_the_loss_of_one(
    swarm, tmp_path, no_contexts, monkeypatch
):
    own = issue(install_authority(swarm), "m1")
    identity = tmp_path / "own.pem"
    identity.write_bytes(own.key_pem + own.certificate_pem + own.ca_certificate_pem)
    with swarm.listening(own) as second, ExitStack() as first_server:
        first = first_server.enter_context(swarm.listening(own))
        advertise(swarm, m1=first.address, w1=second.address)
        with contexts.edit() as stored:
            stored.contexts["tls"] = Context("tls", first.address, str(identity))
            stored.current = "tls"
        await (await Client.connect()).close()
        assert contexts.load().get("tls").managers == (first.address, second.address)

        first_server.close()
        monkeypatch.setenv("SWARMPY_IDENTITY", str(tmp_path / "missing.pem"))
        async with await Client.connect(context="tls") as client:
            assert len((await client.nodes()).nodes) == 2
        assert contexts.load().get("tls").managers == (second.address, first.address)
        with pytest.raises(InvalidInput, match=r"missing\.pem"):
            await Client.connect()
