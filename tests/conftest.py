"""Settings for all tests: Hypothesis examples, samples, times, and skips as failures in CI."""

import gc
import os
import signal
import tempfile
from collections import Counter
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import swarmpy  # noqa: F401  before any test imports gRPC, which reads its settings only then
from tests.release.checkout import NO_HISTORY

SKIPPED = 9
"""Exit status of a run that skipped a test although SWARMPY_NO_SKIPS is set."""

# A shell starts background jobs with SIGINT ignored, which our child processes would inherit.
signal.signal(signal.SIGINT, signal.default_int_handler)

settings.register_profile(
    "untimed",
    deadline=None,  # a busy machine must not fail a test
    suppress_health_check=[HealthCheck.too_slow],
    derandomize="SWARMPY_RANDOM_EXAMPLES" not in os.environ,
)
settings.register_profile("quick", settings.get_profile("untimed"), max_examples=20)
settings.load_profile("untimed")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--skip-reasons",
        type=Path,
        metavar="FILE",
        help="append the reason of each skipped test to this file",
    )
    parser.addoption(
        "--slowest-files",
        type=int,
        default=0,
        metavar="N",
        help="list the N files that took longest, including their fixtures",
    )


def _hide_user_contexts(config: pytest.Config) -> None:
    """Keep the tests and their child processes away from the developer's swarms."""
    directory = tempfile.TemporaryDirectory(prefix="swarmpy-config-")
    config.add_cleanup(directory.cleanup)
    os.environ["XDG_CONFIG_HOME"] = directory.name
    os.environ["XDG_CACHE_HOME"] = f"{directory.name}/cache"
    for name in ("SWARMPY_CONTEXT", "SWARMPY_HOST", "SWARMPY_IDENTITY"):
        os.environ.pop(name, None)


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    _hide_user_contexts(config)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Apply `sample(count)`: keep evenly spaced cases, and mark the others as long."""
    sampled: dict[tuple[str, int], list[pytest.Item]] = {}
    for item in items:
        if (marker := item.get_closest_marker("sample")) and not item.get_closest_marker("long"):
            sampled.setdefault((item.nodeid.partition("[")[0], marker.args[0]), []).append(item)
    for (_, count), cases in sampled.items():
        kept = {step * (len(cases) - 1) // max(count - 1, 1) for step in range(count)}
        for index, case in enumerate(cases):
            if index not in kept:
                case.add_marker("long")


def pytest_collection_finish() -> None:
    """Exempt the modules and the collected tests from the cyclic GC; one pass takes a second."""
    gc.collect()
    gc.freeze()


def _unexpected_skips(reporter: pytest.TerminalReporter) -> list[pytest.TestReport]:
    """Return the skipped tests, except those that need git history: no script can install that."""
    return [one for one in reporter.stats.get("skipped", []) if NO_HISTORY not in str(one.longrepr)]


def _seconds_by_file(reporter: pytest.TerminalReporter) -> Counter[str]:
    seconds: Counter[str] = Counter()
    for reports in reporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                seconds[report.fspath] += report.duration
    return seconds


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if count := terminalreporter.config.getoption("slowest_files"):
        terminalreporter.section("slowest files")
        for file, seconds in _seconds_by_file(terminalreporter).most_common(count):
            terminalreporter.write_line(f"{seconds:5.0f} s  {file}")
    path = terminalreporter.config.getoption("skip_reasons")
    if path and not hasattr(terminalreporter.config, "workerinput"):
        with path.open("a") as file:
            for report in terminalreporter.stats.get("skipped", []):
                print(report.longrepr[2].removeprefix("Skipped: "), file=file)
    skipped = _unexpected_skips(terminalreporter)
    if skipped and os.environ.get("SWARMPY_NO_SKIPS"):
        terminalreporter.write_line(
            f"SWARMPY_NO_SKIPS is set, but {len(skipped)} tests were skipped", red=True
        )


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if os.environ.get("SWARMPY_NO_SKIPS") and reporter and _unexpected_skips(reporter):
        session.exitstatus = SKIPPED
