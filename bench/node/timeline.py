"""Records when the steps of one deployment end, from the CLI's output and the logs."""

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path

from bench.node.systems import SWARMPY
from bench.report import row

type Step = tuple[float, str]
"""A Unix time in seconds, and what happened then."""

CLI_STEPS = {
    r"\| site$": "Python has started",
    r"\| +swarmpy\.client\.client$": "imported the SDK",
    r"\| +swarmpy\.manifest\.compose\.file$": "imported the Compose loader",
    r"^#0 building with|^Step 1/": "first output of the build",
    r"^pushed ": "pushed the image",
    r"^updated +service": "the leader has stored the deployment",
    r"^✔": "converged",
}
"""A pattern for a line of the CLI's output, and the step that its first match ends."""


def cli_steps(arguments: Sequence[str | Path], environment: Mapping[str, str]) -> list[Step]:
    """Run the CLI, and return the times at which its output shows progress."""
    steps, left, pipe = [(time.time(), "CLI: started")], dict(CLI_STEPS), subprocess.PIPE
    argv = [sys.executable, "-u", "-X", "importtime", SWARMPY, *arguments]
    with subprocess.Popen(
        argv, env=environment, stdout=pipe, stderr=subprocess.STDOUT, text=True
    ) as process:
        lines = [(time.time(), line) for line in process.stdout or ()]
    if process.returncode:
        sys.exit("".join(line for _, line in lines if not line.startswith("import time:")))
    for at_s, line in lines:
        if pattern := next((one for one in left if re.search(one, line)), None):
            steps.append((at_s, f"CLI: {left.pop(pattern)}"))
    return [*steps, (time.time(), "CLI: exited")]


def node_steps(log: Path) -> Iterator[Step]:
    """Yield the steps of a daemon's start, the images that it has received, and task states."""
    for line in log.read_text().splitlines():
        entry = json.loads(line) if line.startswith("{") else {}
        if entry.get("event") in {"node_started", "leading", "session_opened", "task_restarting"}:
            yield datetime.fromisoformat(entry["timestamp"]).timestamp(), f"node: {entry['event']}"
        elif entry.get("event") in {"image_received", "task_state"}:
            what = ("{service} {task:.4} {state}" if "task" in entry else "has image").format_map(
                entry
            )
            yield datetime.fromisoformat(entry["timestamp"]).timestamp(), f"node: {what}"


def engine_steps(since_s: float, environment: Mapping[str, str]) -> Iterator[Step]:
    """Yield the engine's events."""
    argv = ["docker", "events", f"--since={since_s}", f"--until={time.time()}", "--format=json"]
    for line in subprocess.check_output(argv, env=environment, text=True).splitlines():
        event = json.loads(line)
        action, name = (
            event["Action"].partition(":")[0],
            event["Actor"]["Attributes"].get("name", ""),
        )
        yield event["timeNano"] / 1e9, f"engine: {event['Type']} {action} {name:.20}"


def show(steps: Sequence[Step], since_s: float) -> None:
    """Print the steps from `since_s` on, each with the time since the one before it."""
    previous_s = since_s
    for at_s, what in sorted(step for step in steps if step[0] >= since_s):
        row(what, f"{(at_s - since_s) * 1000:,.0f} ms {(at_s - previous_s) * 1000:+6,.0f}")
        previous_s = at_s
