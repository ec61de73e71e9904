"""`build` is converted to a `docker build` call, and containers use the resulting image."""

import json
import os
import subprocess
from collections import defaultdict
from pathlib import Path

import pytest

from swarmpy.core.container.images import ImageBuild, replace_image
from swarmpy.core.stack.builds import Builder, plan_builds
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.runtime.docker.build import build_argv
from tests.manifest.compose_reference import PROGRAM
from tests.support.buildx import buildx_config

WHOLE = """
services:
  web:
    build:
      context: web
      dockerfile: Dockerfile.prod
      args: [VERSION=2, TOKEN]
      target: run
      no_cache: true
      extra_hosts: {db: 10.0.0.1}
      tags: ["shop:extra"]
  worker: {image: 'registry.example/worker:1', build: ./web}
  off: {build: web, profiles: [debug]}
"""


def load(tmp_path: Path, text: str = WHOLE) -> LoadedStack:
    (tmp_path / "web").mkdir(exist_ok=True)
    path = tmp_path / "stack.yaml"
    path.write_text(text)
    return load_stack([path], name="shop", environment={"TOKEN": "t"})


def argv_of(build: ImageBuild) -> list[str]:
    jobs = plan_builds([build], StackSpec(), [], Builder(), defaultdict(str))
    return build_argv(jobs[-1], Builder(), {image: image for image in jobs[-1].bases.values()})


def test_every_key_is_an_option(tmp_path: Path) -> None:
    web, worker = load(tmp_path).builds
    argv = argv_of(web)
    assert argv[:3] == ["docker", "build", "--tag=shop-web"]
    assert sorted(argv[3:-1]) == [
        "--add-host=db:10.0.0.1",
        "--build-arg=TOKEN",
        "--build-arg=VERSION",
        f"--file={tmp_path}/web/Dockerfile.prod",
        "--no-cache",
        "--tag=shop:extra",
        "--target=run",
    ]
    assert argv[-1] == worker.context == str(tmp_path / "web")
    assert (web.is_named, worker.is_named) == (False, True)


def test_inline_dockerfile(tmp_path: Path) -> None:
    text = "services: {web: {build: {context: web, dockerfile_inline: FROM scratch}}}"
    (build,) = load(tmp_path, text).builds
    assert build.dockerfile == "FROM scratch"
    assert argv_of(build)[-3:-1] == ["--file", "-"]


def test_build_secrets(tmp_path: Path) -> None:
    text = """
services:
  web: {build: {context: web, secrets: [token, {source: token, target: other, mode: 0400}]}}
secrets: {token: {environment: TOKEN}}
"""
    (build,) = load(tmp_path, text).builds
    assert build.secrets == {"token": b"t", "other": b"t"}
    assert "--secret=id=other,env=SWARMPY_BUILD_SECRET_1" in argv_of(build)


@pytest.mark.parametrize("declared", ["{}", "{token: {external: true}}"])
def test_a_build_secret_without_content_is_rejected(tmp_path: Path, declared: str) -> None:
    text = f"services: {{web: {{build: {{secrets: [token]}}}}}}\nsecrets: {declared}"
    with pytest.raises(InvalidManifest, match="secret 'token' has no content in this file"):
        load(tmp_path, text)


def test_containers_use_the_built_image(tmp_path: Path) -> None:
    spec = load(tmp_path).spec
    replace_image(spec, "shop-web", "shop-web:1234")
    images = [one.task.containers[0].image for one in spec.services]
    assert images == ["shop-web:1234", "registry.example/worker:1"]


@pytest.mark.parametrize(
    ("services", "error"),
    [
        ("a: {build: {additional_contexts: [x=service:b]}}, b: {image: b}", "no service 'b' with"),
        ("a: {build: {additional_contexts: [x=service:a]}}", "'a' depends on itself"),
        (
            "a: {build: {additional_contexts: [x=service:b]}}, "
            "b: {build: {additional_contexts: [x=service:a]}}",
            "'a' depends on itself",
        ),
        ("a: {platform: arm64, build: {platforms: [linux/amd64]}}", "does not include the service"),
    ],
)
def test_what_compose_refuses_is_refused(tmp_path: Path, services: str, error: str) -> None:
    with pytest.raises(InvalidManifest, match=error):
        load(tmp_path, f"services: {{{services}}}")


def test_pull_is_dropped_for_a_build_on_another_services_image(tmp_path: Path) -> None:
    text = "services: {a: {build: {pull: true, additional_contexts: [x=service:b]}}, b: {build: .}}"
    loaded = load(tmp_path, text)
    assert "--pull" not in argv_of(loaded.builds[0])
    assert "services.a.build.pull: has no effect" in loaded.warnings[0]


EVERY_KEY = """
services:
  base: {build: base}
  remote: {build: "github.com/a/b#main:x"}
  url: {build: {context: "https://example.com/y.git", dockerfile: sub/D, pull: true}}
  multi: {build: {platforms: [linux/arm64, linux/amd64], dockerfile: D}}
  web:
    platform: linux/arm64
    build:
      context: web
      dockerfile: ../D
      target: run
      args: {A: 1, UNSET: , EMPTY: "", TOKEN: , E: true}
      labels: [a=b, c]
      additional_contexts:
        {lib: ./lib, base: "service:base", i: "docker-image://a", home: ~/x, git: "git@x:y"}
      ssh: [default, deploy=./key]
      secrets: [{source: key, target: binary}]
      shm_size: 1024
      ulimits: {nofile: {soft: 1, hard: 2}}
      extra_hosts: [a=1.2.3.4, "b=::1"]
      cache_from: [x, "type=local,src=./c"]
      cache_to: ["type=local,dest=./c"]
      network: host
      privileged: true
      entitlements: [network.host]
      provenance: mode=max
      sbom: true
      no_cache: true
      no_cache_filter: stage
      tags: [extra]
secrets: {key: {file: ./key}}
"""


def bake_flags(target: dict) -> list[str]:
    """Return the flags of `docker build` for a target of `docker buildx bake`."""
    names = {
        "args": "build-arg", "contexts": "build-context", "dockerfile": "file", "labels": "label",
        "entitlements": "allow", "extra-hosts": "add-host", "tags": "tag", "ulimits": "ulimit",
    }  # fmt: skip
    flags = []
    for key, value in target.items():
        flag, separator = names.get(key, key), ":" if key == "extra-hosts" else "="
        if isinstance(value, dict):
            flags += (f"--{flag}={name}{separator}{text}" for name, text in value.items())
        elif key == "platforms":
            flags.append(f"--platform={','.join(value)}")
        elif key == "attest":
            attestations = (text.removeprefix("type=").partition(",") for text in value)
            flags += (f"--{kind}={options or 'true'}" for kind, _, options in attestations)
        elif isinstance(value, list):
            flags += (f"--{flag}={text}" for text in value)
        else:
            flags.append(f"--{flag}" if value is True else f"--{flag}={value}")
    same_meaning = {",type=file": "", "=default=": "=default", "target:": "docker-image://shop-"}
    for old, new in same_meaning.items():
        flags = [flag.replace(old, new) for flag in flags]
    unwanted = ("--label=com.docker.compose.", "--output=", "--context=")
    return [
        flag for flag in flags if not (flag.startswith(unwanted) or flag.endswith("Dockerfile"))
    ]


@pytest.mark.skipif(not PROGRAM, reason="SWARMPY_TEST_DOCKER_COMPOSE is not set")
@pytest.mark.system
def test_every_key_means_what_it_means_to_docker_compose(tmp_path: Path) -> None:
    (tmp_path / "key").write_bytes(b"\0\xff")
    builds = load(tmp_path, EVERY_KEY).builds
    environment = {
        "TOKEN": "t",
        "HOME": str(Path.home()),
        "PATH": os.environ["PATH"],
        "DOCKER_CONFIG": buildx_config(tmp_path),
        "DOCKER_HOST": f"unix://{tmp_path}/none",
    }
    argv = [PROGRAM, "-p", "shop", "-f", str(tmp_path / "stack.yaml"), "build", "--print"]
    targets = json.loads(subprocess.check_output(argv, env=environment))["target"]
    assert sorted(targets) == sorted(build.service for build in builds)
    for build in builds:
        *flags, context = argv_of(build)[2:]
        target = targets[build.service]
        flags = [flag.replace("shop-base-base-linux-arm64", "shop-base") for flag in flags]
        # The values of the arguments are in the environment.
        given = build.options.get("build-arg", ())
        arguments = {f"--build-arg={one.partition('=')[0]}": one for one in given}
        flags = [f"--build-arg={arguments[x]}" if x in arguments else x for x in flags]
        assert context == target["context"]
        assert set(flags) == set(bake_flags(target))
