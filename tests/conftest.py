"""What all tests share: no test that should run may be skipped where SWARMPY_NO_SKIPS is set."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
from hypothesis import settings

import swarmpy  # noqa: F401  before any test imports gRPC, which reads its settings only then
from tests.release.checkout import NO_HISTORY

SKIPPED = 9
"""Exit status of a run that skipped what it should not."""

# Shells have what they start in the background ignore Ctrl-C, and so would all that tests start.
signal.signal(signal.SIGINT, signal.default_int_handler)

settings.register_profile(
    "untimed",
    deadline=None,  # a busy machine breaks no promise of ours
    derandomize="SWARMPY_SAME_EXAMPLES" in os.environ,
)
settings.load_profile("untimed")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--failed-files",
        action="store_true",
        help="run the files in which a test failed last time, whole: some tell one story",
    )


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if not config.getoption("failed_files") or collection_path.is_dir():
        return None
    failed: dict[str, bool] = config.cache.get("cache/lastfailed", {})
    files = {config.rootpath / test.partition("::")[0] for test in failed}
    return None if collection_path in files else True


def _unexpected_skips(reporter: pytest.TerminalReporter) -> list[pytest.TestReport]:
    """Return the skipped tests, except those that need git history: no script can install that."""
    return [one for one in reporter.stats.get("skipped", []) if NO_HISTORY not in str(one.longrepr)]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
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
