"""Large input within the limits is accepted, and input past them is rejected."""

from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.limits import CONTENT_MAX_BYTES, INPUT_MAX_BYTES, WRITTEN_VALUES_MAX
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.manifest.yaml_tree import read_yaml

SERVICE = "services: {web: {image: x}}\n"


def load(directory: Path, text: str) -> LoadedStack:
    path = directory / "compose.yaml"
    path.write_text(text)
    return load_stack([path], name="shop", environment={})


@pytest.mark.slow
def test_input_of_exactly_the_limit_is_accepted_but_not_stored(tmp_path: Path) -> None:
    text = f"{SERVICE}#".ljust(INPUT_MAX_BYTES, "x")
    loaded = load(tmp_path, text)
    assert (len(loaded.spec.services), loaded.spec.source) == (1, "")
    assert "too large to be stored" in loaded.warnings[0]
    with pytest.raises(InvalidManifest, match="larger than 32 MiB"):
        load(tmp_path, text + "x")


def test_a_config_may_have_1_mib(tmp_path: Path) -> None:
    text = "services: {web: {image: x, configs: [big]}}\nconfigs: {big: {file: big}}"
    (tmp_path / "big").write_bytes(bytes(CONTENT_MAX_BYTES))
    assert len(load(tmp_path, text).spec.configs[0].data) == 1 << 20
    (tmp_path / "big").write_bytes(bytes(CONTENT_MAX_BYTES + 1))
    with pytest.raises(InvalidManifest, match=r"configs\.big\.file: big: larger than 1 MiB"):
        load(tmp_path, text)


def test_many_services_may_share_a_large_anchor(tmp_path: Path) -> None:
    variables = ", ".join(f"V{n}: a" for n in range(200))
    services = ", ".join(f"s{n}: *base" for n in range(300))
    text = f"x-base: &base {{image: x, environment: {{{variables}}}}}\nservices: {{{services}}}"
    stack = load(tmp_path, text).spec
    assert [len(spec.task.containers[0].environment) for spec in stack.services] == [200] * 300


@pytest.mark.slow
def test_long_chains_of_references_do_not_overflow_the_stack(tmp_path: Path) -> None:
    (tmp_path / "base.yaml").write_text("services: {base: {image: x, volumes: [/data]}}")
    lines = [f"  s{n}: {{extends: s{n + 1}}}" for n in range(1100)]
    lines.append("  s1100: {extends: {file: base.yaml, service: base}}")
    lines += [f"  v{n}: {{image: x, volumes_from: [v{n + 1}]}}" for n in range(1100)]
    lines.append("  v1100: {extends: s0}")
    stack = load(tmp_path, "\n".join(["services:", *lines])).spec
    assert {spec.task.containers[0].mounts[0].target for spec in stack.services} == {"/data"}


def test_too_many_written_values_are_rejected() -> None:
    with pytest.raises(InvalidManifest, match="f: more than 700,000 values"):
        read_yaml(f"[{'a,' * WRITTEN_VALUES_MAX}]", "f")


def test_nesting_through_aliases_is_limited() -> None:
    lines = ["a0: &a0 []", *(f"a{n}: &a{n} [*a{n - 1}]" for n in range(1, 100))]
    with pytest.raises(InvalidManifest, match="nested deeper than 64"):
        read_yaml("\n".join(lines), "f")


def test_an_overlong_schedule_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(InvalidManifest, match="is too long, expected at most 1000 characters"):
        load(tmp_path, f"services: {{web: {{image: x, x-cron: '{'9' * 5000} * * * *'}}}}")


LONG = "x" * (1 << 20)


@pytest.mark.parametrize(
    ("text", "dotenv"),
    [
        (f"{SERVICE}x-a: &a {LONG}\nx-b: [{'*a, ' * 70}]", ""),
        (f"{SERVICE}x-a: {'$A' * 70}", f"A={LONG}"),
        (f"{SERVICE}x-a: &a $A\nx-b: [{'*a, ' * 70}]", f"A={LONG}"),
        ("services: {web: {image: $A}}", "A=x\n" + "A=$A$A\n" * 40),
        (
            f"services:\n  s: {{image: x, user: {LONG}}}\n"
            + "".join(f"  s{n}: {{extends: s}}\n" for n in range(70)),
            "",
        ),
        (
            "services:\n" + "".join(f"  s{n}: {{image: x, env_file: .env}}\n" for n in range(70)),
            f"#{LONG}",
        ),
    ],
    ids=["aliases", "variables", "aliased variables", "dotenv", "extends", "env_file"],
)
def test_expansion_is_limited(text: str, dotenv: str, tmp_path: Path) -> None:
    (tmp_path / ".env").write_text(dotenv)
    with pytest.raises(InvalidManifest, match="expands to more than 64 MiB"):
        load(tmp_path, text)
