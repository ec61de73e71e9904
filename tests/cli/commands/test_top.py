"""`swarmpy top` with --since and --until."""

from pathlib import Path

import pytest

from swarmpy.cli.output import time
from swarmpy.interfaces import DiskSpace
from tests.cli.conftest import Run
from tests.client.served import ServedSwarm


@pytest.fixture
def sampled(run: Run, swarm: ServedSwarm, monkeypatch: pytest.MonkeyPatch) -> None:
    for host in swarm.simulation.hosts.values():
        host.runtime.space = DiskSpace("/d", 70 << 30, 100 << 30)
    assert run("service", "create", "-d", "--name", "web", "demo").exit_code == 0
    swarm.run_for(40)
    clock = swarm.simulation.hosts["m1"].clock
    monkeypatch.setattr(time, "now_ms", lambda: int(swarm.call(clock.now) * 1000))


def rows(result) -> list[dict[str, str]]:
    assert result.exit_code == 0, result.output
    headers, *lines = (line.split() for line in result.stdout.splitlines())
    return [dict(zip(headers, line, strict=True)) for line in lines]


@pytest.mark.usefixtures("sampled")
def test_the_past_usage_of_a_service_and_of_a_whole_host(run: Run) -> None:
    for flags in ([], ["--since", "20h"]):
        last = rows(run("top", "service", "web", *flags))[-1]
        assert (last["NAME"], last["MEMORY"], last["MEMORY(peak)"]) == ("web", "1Mi", "1Mi")
    assert rows(run("top", "node", "m1", "--since", "1h"))[-1]["DISK"] == "30720Mi"

    earlier = run("top", "service", "web", "--until", "2h")
    assert (earlier.exit_code, earlier.stdout) == (0, "")
    assert "no samples" in earlier.stderr
    swapped = run("top", "service", "web", "--since", "1h", "--until", "2h")
    assert "since is after until" in swapped.stderr
    assert "cannot be used with" in run("top", "node", "--since", "1h", "--sort-by", "cpu").stderr


def test_a_service_is_found_by_its_name_in_the_compose_file(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "compose.yaml").write_text("{name: shop, services: {web: {image: demo}}}")
    monkeypatch.chdir(tmp_path)
    assert run("stack", "deploy", "-d").exit_code == 0
    result = run("top", "service", "web")
    assert result.exit_code == 0, result.output
    assert "shop_web" in result.output
