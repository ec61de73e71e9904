"""Files that sops encrypted are decrypted or refused, and never deployed as ciphertext."""

import os
import shutil
import socket
import subprocess
from contextvars import copy_context
from pathlib import Path

import pytest
import yaml

from swarmpy.cli.flags.files import read_content
from swarmpy.cli.flags.parse import variables
from swarmpy.cli.kubectl.manifests import ManifestFlags, load_manifests
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT, Checkout
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import load_stack, load_stack_text
from swarmpy.manifest.sops import plaintext

VALUE = "ENC[AES256_GCM,data:6Q==,iv:G1IAJTrfcff+1lg=,tag:dGrVmC9hkOVY/Iv4Q8QHXA==,type:str]"
ENCRYPTED = {
    "dotenv": f"A={VALUE}\nsops_mac={VALUE}\n",
    "yaml": f"A: {VALUE}\nsops:\n    mac: {VALUE}\n",
    "ini": f"[s]\nA = {VALUE}\n\n[sops]\nmac = {VALUE}\n",
    "json": f'{{"A": "{VALUE}",\n"sops": {{"mac": "{VALUE}"}}}}',
    "binary": f'{{"data": "{VALUE}",\n"sops": {{"mac": "{VALUE}"}}}}',
}
FAKE_SOPS = """#!/bin/sh
echo call >>calls
! grep -q "$(printf '\\r')" "$6" && echo "A=$3-$5"
"""
WEB = {"image": "web"}
USES = {
    "env_file": {"services": {"web": {**WEB, "env_file": "file"}}},
    "secret": {"services": {"web": {**WEB, "secrets": ["s"]}}, "secrets": {"s": {"file": "file"}}},
    "key": {
        "services": {"web": {**WEB, "secrets": ["s"]}},
        "secrets": {"s": {"x-swarmpy": {"keys": {"k": {"file": "file"}}}}},
    },
    ".env": {"services": {"web": {**WEB, "environment": {"A": "${A:-default}"}}}},
}


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def fake_sops(tmp_path, monkeypatch):
    """Install a program that prints the formats that it was called with."""
    (tmp_path / "sops").write_text(FAKE_SOPS)
    (tmp_path / "sops").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")


def load(document):
    Path("compose.yaml").write_text(yaml.safe_dump(document))
    return load_stack([Path("compose.yaml")], name="shop", environment={}).spec


def with_config(**keys):
    return {"services": {"web": {**WEB, "configs": ["c"]}}, "configs": {"c": keys}}


@pytest.mark.usefixtures("fake_sops")
@pytest.mark.parametrize("form", ENCRYPTED)
@pytest.mark.parametrize(
    ("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")]
)
def test_the_format_is_taken_from_the_content(form, encoding, newline):
    Path("file").write_text(ENCRYPTED[form], encoding=encoding, newline=newline)
    assert load(USES["secret"]).secrets[0].data == f"A={form}-{form}\n".encode()
    expected = {"A": f"{form}-{'binary' if form == 'binary' else 'dotenv'}"}
    assert load(USES["env_file"]).services[0].task.containers[0].environment == expected
    assert variables([], ["file"]) == expected


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("text", [*ENCRYPTED.values(), f"A={VALUE}\n"], ids=[*ENCRYPTED, "copied"])
def test_what_cannot_be_decrypted_is_refused(use, text, monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    Path(".env" if use == ".env" else "file").write_text(text)
    with pytest.raises(InvalidManifest, match="encrypted with sops"):
        load(USES[use])


@pytest.mark.usefixtures("fake_sops")
def test_an_env_file_of_many_services_is_decrypted_once():
    Path("file").write_text(ENCRYPTED["dotenv"])
    load({"services": {name: {**WEB, "env_file": "file"} for name in "abc"}})
    assert Path("calls").read_text() == "call\n"


@pytest.mark.usefixtures("fake_sops")
def test_a_config_must_say_whether_it_is_decrypted():
    Path("file").write_text(ENCRYPTED["yaml"])
    with pytest.raises(InvalidManifest, match="encrypted with sops"):
        load(with_config(file="file"))
    with pytest.raises(InvalidManifest, match="encrypted with sops"):
        read_content("file", None, None, None, decrypt=None)
    decrypted = load(with_config(file="file", **{"x-swarmpy": {"decrypt": True}}))
    assert decrypted.configs[0].data == b"A=yaml-yaml\n"
    kept = load(with_config(file="file", **{"x-swarmpy": {"decrypt": False}}))
    assert kept.configs[0].data == ENCRYPTED["yaml"].encode()
    assert load(yaml.safe_load(export_stack_file(kept)[0])).configs == kept.configs


@pytest.mark.usefixtures("fake_sops")
def test_a_text_from_the_dashboard_never_runs_sops():
    inline = with_config(content=ENCRYPTED["yaml"], **{"x-swarmpy": {"decrypt": True}})
    for document, text in ((inline, ""), (USES[".env"], ENCRYPTED["dotenv"])):
        with pytest.raises(InvalidManifest, match="encrypted with sops"):
            load_stack_text(yaml.safe_dump(document), name="shop", deployed={}, variables=text)
    assert not Path("calls").exists()


@pytest.mark.long
@pytest.mark.skipif(
    not (shutil.which("sops") and shutil.which("age-keygen")), reason="needs sops and age"
)
@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("a.env", b"A=b\n"),
        (".env.production", b"A=b\n"),
        ("a.yaml", b"A: b\n"),
        ("a.json", b'{\n\t"A": "b"\n}\n'),
        ("a.ini", b"[s]\nA = b\n"),
        ("a.key", b"\xff\x00\r\n"),
    ],
)
def test_the_real_program_decrypts_every_format(name, content, monkeypatch):
    subprocess.run(["age-keygen", "-o", "key"], check=True, capture_output=True)
    recipient = subprocess.check_output(["age-keygen", "-y", "key"], text=True).strip()
    Path(name).write_bytes(content)
    encrypted = subprocess.check_output(["sops", "--encrypt", "--age", recipient, name])
    Path("file").write_bytes(b"\xef\xbb\xbf" + encrypted.replace(b"\n", b"\r\n"))
    with pytest.raises(InvalidManifest, match="cannot be decrypted"):
        load(USES["secret"])
    monkeypatch.setenv("SOPS_AGE_KEY_FILE", "key")
    assert load(USES["secret"]).secrets[0].data == content
    if not name.endswith((".ini", ".key")):
        assert load(USES["env_file"]).services[0].task.containers[0].environment == {"A": "b"}


@pytest.mark.long
@pytest.mark.skipif(
    not (shutil.which("sops") and shutil.which("age-keygen")), reason="needs sops and age"
)
def test_a_checkout_is_decrypted_only_with_its_own_key_and_without_a_network(monkeypatch):
    subprocess.run(["age-keygen", "-o", "key"], check=True, capture_output=True)
    recipient = subprocess.check_output(["age-keygen", "-y", "key"], text=True).strip()
    Path("a.yaml").write_text("A: b\n")
    document = yaml.safe_load(
        subprocess.check_output(["sops", "--encrypt", "--age", recipient, "a.yaml"])
    )
    monkeypatch.setenv("SOPS_AGE_KEY_FILE", str(Path("key").absolute()))

    def decrypt(key):
        context = copy_context()
        context.run(CHECKOUT.set, Checkout(Path.cwd(), Path("/none"), sops_key=key))
        return context.run(plaintext, yaml.safe_dump(document).encode(), "a.yaml")

    with socket.create_server(("127.0.0.1", 0)) as vault:
        address = f"http://127.0.0.1:{vault.getsockname()[1]}"
        now = document["sops"]["lastmodified"]
        document["sops"]["hc_vault"] = [
            {
                "vault_address": address,
                "engine_path": "a",
                "key_name": "a",
                "enc": "a",
                "created_at": now,
            }
        ]
        with pytest.raises(InvalidManifest, match="cannot be decrypted"):
            decrypt(subprocess.check_output(["age-keygen"], text=True))
        vault.setblocking(False)
        with pytest.raises(BlockingIOError):
            vault.accept()
    assert decrypt(Path("key").read_text()) == b"A: b\n"


def test_an_encrypted_kubernetes_secret_is_refused():
    text = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nstringData:\n  " + ENCRYPTED["yaml"]
    Path("secret.yaml").write_text(text)
    with pytest.raises(InvalidManifest, match="encrypted with sops"):
        load_manifests(ManifestFlags(files=["secret.yaml"]))
