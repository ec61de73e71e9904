"""`swarmpy system df` and `prune`."""

from __future__ import annotations

import json


def test_df_shows_each_node_and_fails_for_one_without_figures(run):
    shown = run("system", "df")
    assert shown.exit_code == 1
    assert [" ".join(line.split()) for line in shown.stdout.splitlines()] == [
        "NODE DISK IMAGES CONTAINERS LOGS VOLUMES RECLAIMABLE",
        "one 75% of 100GB 1.5MB (3) 0B (0) 0B 0B (0) 1MB",
    ]
    assert "node two: the node is down" in shown.stderr
    one = run("system", "df", "one", "--format", "json")
    assert one.exit_code == 0
    assert [node["images"]["count"] for node in json.loads(one.stdout)] == [3]


def test_prune_needs_a_confirmation(run):
    refused = run("system", "prune")
    assert refused.exit_code == 2
    assert "--force" in refused.stderr
    done = run("system", "prune", "-f")
    assert done.exit_code == 0
    assert done.stdout.startswith("one: removed app:1\none: removed app:2\n")
    assert "2kB" in done.stdout
