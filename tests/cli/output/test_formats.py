"""Docker-style --format templates and --filter options."""

import json

import pytest

from tests.cli.conftest import Run
from tests.client.served import ServedSwarm


@pytest.fixture
def shop(run: Run) -> Run:
    """Run against two services."""
    for name, tier in (("shop_web", "front"), ("shop_db", "back")):
        args = ("--name", name, "--label", f"tier={tier}", "--replicas", "2", "--detach")
        assert run("service", "create", "demo:1", *args).exit_code == 0
    return run


@pytest.mark.parametrize(
    ("template", "printed"),
    [
        ("{{.Name}}", "shop_db\nshop_web\n"),
        ("{{.Name}}: {{ .Replicas }}", "shop_db: 2/2\nshop_web: 2/2\n"),
        (r"{{.Name}}\t{{.Mode}}", "shop_db\treplicated\nshop_web\treplicated\n"),
        (
            r"table {{.Name}}\t{{.Mode}}",
            "NAME      MODE\nshop_db   replicated\nshop_web  replicated\n",
        ),
        ("{{json .Spec.Labels}}", '{"tier": "back"}\n{"tier": "front"}\n'),
        ("{{.Spec.Labels.tier}}", "back\nfront\n"),
        ("{{.Spec.Labels}} {{.Unknown}}", '{"tier": "back"} null\n{"tier": "front"} null\n'),
        ('{{index .Spec.Labels "tier" | upper}}{{index .Spec.Labels "x"}}', "BACK\nFRONT\n"),
        ('{{if eq .Name "shop_db"}}{{.Replicas}}{{else}}-{{end}}', "2/2\n-\n"),
        ("{{range $k, $v := .Spec.Labels}}{{$k}}={{$v}}{{end}}", "tier=back\ntier=front\n"),
        (
            "{{range .Spec.Task.Containers}}{{.Name}} {{$.Replicas}}{{end}}",
            "main 2/2\n" * 2,
        ),
        ("{{(index .Spec.Task.Containers 0).Name}} {{len .Spec.Task.Containers}}", "main 1\n" * 2),
        ('{{join (split .Name "_") "/"}}{{range .Unknown}}x{{end}}', "shop/db\nshop/web\n"),
        (
            r'table {{truncate .Name 4}}\t{{printf "%.3s" .Mode}}',
            "NAME  MODE\nshop  rep\nshop  rep\n",
        ),
    ],
)
def test_a_template_prints_one_line_per_row(shop: Run, template: str, printed: str) -> None:
    assert shop("service", "ls", "--format", template).stdout == printed


@pytest.mark.parametrize(
    ("filters", "names"),
    [
        (["name=web"], ["shop_web"]),
        (["name=web", "name=db"], ["shop_db", "shop_web"]),
        (["label=tier"], ["shop_db", "shop_web"]),
        (["label=tier=back"], ["shop_db"]),
        (["label=tier=back", "name=web"], []),
        (["mode=replicated"], ["shop_db", "shop_web"]),
        (["mode=global"], []),
    ],
    ids=" ".join,
)
def test_filters_select_rows(shop: Run, filters: list[str], names: list[str]) -> None:
    flags = [word for text in filters for word in ("--filter", text)]
    assert shop("service", "ls", *flags, "--format", "{{.Name}}").stdout.split() == names
    assert len(shop("service", "ls", "-q", *flags).stdout.split()) == len(names)


def test_tasks_are_filtered_by_desired_state(shop: Run) -> None:
    ps = ("service", "ps", "shop_web", "--no-trunc", "--format", "{{.Name}} {{.DesiredState}}")
    assert shop(*ps, "-f", "desired-state=running").stdout.splitlines() == [
        "shop_web.1 running",
        "shop_web.2 running",
    ]
    assert shop(*ps, "-f", "desired-state=shutdown").stdout == ""


def test_inspect_accepts_a_template(shop: Run) -> None:
    result = shop("service", "inspect", "--format", "{{.Spec.Name}}", "shop_web")
    assert result.stdout == "shop_web\n"
    labels = shop("service", "inspect", "-f", "{{json .Spec.Labels}}", "shop_web").stdout
    assert json.loads(labels) == {"tier": "front"}
    assert "name: shop_web" in shop("service", "inspect", "--pretty", "shop_web").stdout


@pytest.mark.parametrize(
    ("args", "hint"),
    [
        (["--format", "csv"], "expected table, json, yaml"),
        (["--format", "{{range .Ports}}x"], "the block is not closed"),
        (["--format", "{{Name}}"], "unknown function Name"),
        (["--format", "{{upper .Spec}}"], "found a map, expected a string"),
        (["--filter", "web"], "such as name=web"),
        (["--filter", "colour=red"], "expected one of id, name, mode"),
    ],
)
def test_an_invalid_format_or_filter_is_a_usage_error(
    shop: Run, args: list[str], hint: str
) -> None:
    result = shop("service", "ls", *args)
    assert result.exit_code == 2
    assert hint in result.stderr


def test_docker_swarm_subcommands_are_accepted(run: Run, swarm: ServedSwarm) -> None:
    first = run("swarm", "join-token", "-q", "worker").stdout
    assert first.startswith("SWMPY-1-")
    assert "swarmpy join" in run("swarm", "join-token", "--rotate", "worker").stdout
    assert len(swarm.rows("join_tokens")) == 1
    assert run("swarm", "update", "--task-history-limit", "3").exit_code == 0
    assert swarm.cluster.spec.task_history == 3
    assert run("swarm", "join-token", "boss").exit_code == 2
    swarm.call(swarm.simulation.stop, "w1")  # a simulated node cannot change its role
    assert (
        run("node", "update", "--label-add", "disk=ssd", "--role", "manager", "w1").exit_code == 0
    )
