"""What a build from Git may read, when it is repeated, where it runs and what its log shows."""

import tarfile
from pathlib import Path

import pytest

from swarmpy.core.stack.git_builds import build_request, redacted
from swarmpy.errors import InvalidManifest
from swarmpy.gitops.builds.node import LOG_TAIL_BYTES, new_lines
from swarmpy.pb.objects_pb2 import RegistryCredential
from tests.gitops.builds.project import WEB, inputs_of

OUTSIDE = Path("../outside")


def packed(inputs):
    inputs.archive.seek(0)
    with tarfile.open(fileobj=inputs.archive) as tar:
        return {one.name.removeprefix("./"): one for one in tar if not one.isdir()}


@pytest.mark.parametrize(
    ("build", "files", "expected"),
    [
        ("{tags: [postgres]}", {}, "may not use tags"),
        ("{network: host}", {}, "may not use network: host"),
        ("{network: other_default}", {}, "may not use network: other_default"),
        ("{ssh: [default]}", {}, "may not use ssh"),
        ("{privileged: true}", {}, "may not use privileged"),
        ("{entitlements: [network.host]}", {}, "may not use entitlements"),
        ("{cache_to: [a], cache_from: [a]}", {}, "may not use cache_from, cache_to"),
        ("{secrets: [{source: a, target: 'a,src=b'}]}", {}, "may not use the name"),
        ("..", {}, "outside the repository"),
        ("'https://git.example/a.git'", {}, "outside the repository"),
        ("{dockerfile: ../outside}", {}, "outside the repository"),
        ("{additional_contexts: {a: ..}}", {}, "outside the repository"),
        ("{additional_contexts: {'a=..': .}}", {}, "outside the repository"),
        ("{additional_contexts: {a: 'oci-layout://..'}}", {}, "outside the repository"),
        ("app", {"app": Path("..")}, "outside the repository"),
        (".", {"Dockerfile": OUTSIDE}, "outside the repository"),
        (".", {".dockerignore": OUTSIDE}, "outside the repository"),
        (".", {"Dockerfile.dockerignore": OUTSIDE}, "outside the repository"),
        (".", {"sub/a": ""}, "submodule"),
        (".", {"a": "version https://git-lfs.github.com"}, "LFS"),
        (".", {"Dockerfile": "#" * (2 << 20)}, "larger than 1 MiB"),
        ("app", {}, "app is not in the commit"),
        ("app", {"app/a": ""}, "app/Dockerfile is not in the commit"),
    ],
)
def test_a_build_is_refused(tmp_path, build, files, expected):
    (tmp_path / "outside").write_text("private")
    compose = WEB % build + "\nsecrets: {a: {environment: A}}"
    with pytest.raises(InvalidManifest, match=expected):
        inputs_of(tmp_path, {"compose.yaml": compose, **files}, A="a")


def test_a_node_gets_no_stored_file_and_nothing_behind_a_link(tmp_path):
    files = {"password": "stored", "up": Path(".."), "sub/a": "", ".dockerignore": "sub"}
    members = packed(inputs_of(tmp_path, files, ["password"]))
    assert members.keys() == {".dockerignore", "Dockerfile", "compose.yaml", "up"}
    assert members["up"].issym()


@pytest.mark.parametrize(
    ("rules", "kept"),
    [
        ("*.md", "B.MD d/a.md d/e/f"),
        ("**/*.md", "B.MD d/e/f"),
        ("# a.md\r\n /d/ \r\n", "a.md B.MD"),
        ("*\n!d/e", "d/e/f"),
        ("!d/e\nd/**", "a.md B.MD"),
        ("a.md/**\n.", "a.md B.MD d/a.md d/e/f"),
        ("*\n!**.md", "a.md B.MD d/a.md d/e/f"),
    ],
)
def test_ignored_files_are_not_sent(tmp_path, rules, kept):
    files = dict.fromkeys(("a.md", "B.MD", "d/a.md", "d/e/f"), "")
    members = packed(inputs_of(tmp_path, files | {".dockerignore": rules}))
    assert members.keys() & files.keys() == set(kept.split())
    assert {"Dockerfile", ".dockerignore"} <= members.keys()


@pytest.mark.parametrize(
    ("change", "rebuilt"),
    [
        ({"README.md": "2"}, ""),
        ({"web/notes": "2"}, ""),
        ({"web/code": "2"}, "web"),
        ({"web/new": ""}, "web"),
        ({"web/code": Path("1")}, "web"),
        ({"shared/a": "2"}, "web"),
        ({".env": "A=2"}, "web"),
        ({"base/Dockerfile": "FROM other"}, "base web"),
    ],
)
def test_only_a_change_to_its_inputs_repeats_a_build(tmp_path, change, rebuilt):
    files = {
        "compose.yaml": "services: {base: {build: base}, web: {build: "
        "{context: web, args: [A], additional_contexts: {shared: shared}}}}",
        "base/Dockerfile": "FROM scratch",
        "web/Dockerfile": "FROM shop-base:latest",
        "web/.dockerignore": "notes",
        "web/code": "1",
        "shared/a": "1",
    }
    before = {one.image for one in inputs_of(tmp_path, files).builds}
    after = inputs_of(tmp_path, files | change).builds
    assert [one.service for one in after if one.image not in before] == rebuilt.split()


def test_a_log_hides_the_values_that_the_build_gets(tmp_path):
    compose = WEB % "{args: [URL=x/$A, B], secrets: [c]}" + "\nsecrets: {c: {environment: C}}"
    variables = {"A": 'pass"word', "B": "42", "C": "first line\nsecond  line", "D": "unused"}
    values = inputs_of(tmp_path, {"compose.yaml": compose}, **variables).private_values
    log = '\x1b[91mx/pass"word pass\\"word 42 1425 unused\n#5 first line\n#5 second line'
    assert redacted(log, values) == "x/*** *** *** 1425 unused\n#5 ***\n#5 ***"


def test_a_node_never_sends_a_part_of_a_line(tmp_path):
    steps = [
        (b"one\ns3", "one\n"),
        (b"cr", ""),
        (b"et\n", "s3cret\n"),
        (b"x" * LOG_TAIL_BYTES + b"s3", ""),
        (b"cret\ntwo\n", "...\ntwo\n"),
        (b"", ""),
    ]
    with (tmp_path / "log").open("wb", buffering=0) as writer, (tmp_path / "log").open("rb") as log:
        for written, expected in steps:
            writer.write(written)
            assert new_lines(log) == expected


def test_a_build_gets_only_the_logins_of_its_namespace():
    rows = [("shop", "r.example/a"), ("shop", "r.example"), ("shop", "r.example/bb")]
    rows += [("", "swarm.example"), ("blog", "blog.example")]
    logins = [RegistryCredential(namespace=name, registry=prefix) for name, prefix in rows]
    request = build_request("shop", [], logins, ["FROM r.example/a/base"])
    assert [x.registry for x in request.logins] == ["r.example/bb", "r.example", "r.example/a"]
