"""Reads the queries of the shipped alert rules and dashboard."""

import json
import re
from pathlib import Path

import yaml

EXAMPLE = Path(__file__).parents[2] / "compose-examples" / "monitoring"


def rules():
    groups = yaml.safe_load((EXAMPLE / "alerts.yml").read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]


def dashboard_queries():
    """Return the queries with their variables expanded, as Grafana sends them."""
    dashboard = json.loads((EXAMPLE / "dashboard.json").read_text())
    queries = [item["expr"] for panel in dashboard["panels"] for item in panel.get("targets", ())]
    for variable in dashboard["templating"]["list"]:
        queries += re.findall(r"label_values\((\w+),", variable["query"])
    return [query.replace("$service", ".*").replace("$__rate_interval", "1m") for query in queries]


def metric_names(texts):
    return {name for text in texts for name in re.findall(r"\bswarmpy_\w+", text)}
