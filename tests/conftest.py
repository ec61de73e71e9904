"""Settings for all tests: Hypothesis examples, samples, times, and skips as failures in CI."""

import gc
import json
import os
import signal
import tempfile
from collections import Counter
from collections.abc import Generator, Iterator
from itertools import chain
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import swarmpy  # noqa: F401  before any test imports gRPC, which reads its settings only then
from swarmpy.client.transport.consent import accepting
from tests.release.checkout import NO_HISTORY

SLOWEST_FILES = 8
SKIPPED = 9
"""Exit status of a run that skipped a test although SWARMPY_NO_SKIPS is set."""
FILE_ORDER = pytest.StashKey[dict[Path, int]]()
"""The position of each file among the arguments. All workers must list the tests in one order."""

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
        "--summary",
        type=Path,
        metavar="FILE",
        help="write the reasons of skips and the duration of each file that passed, as JSON",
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
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if order := config.stash.get(FILE_ORDER, None):
        items.sort(key=lambda item: order[item.path])
    apply_samples(items)


def apply_samples(items: list[pytest.Item]) -> None:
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


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Collect without the cyclic GC, and exempt the modules and the tests from its later passes."""
    _rotate_arguments(session.config)
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()
        gc.collect()
        gc.freeze()


def _rotate_arguments(config: pytest.Config) -> None:
    """Let each worker begin to collect at another file.

    In a fresh clone, most of that time goes into compiling the files. This way, the workers find
    each other's bytecode instead of all compiling the same file at once.
    """
    files = [argument.partition("::")[0] for argument in config.args]
    if not hasattr(config, "workerinput") or not all(file.endswith(".py") for file in files):
        return
    config.stash[FILE_ORDER] = {Path(file).absolute(): index for index, file in enumerate(files)}
    worker = int(config.workerinput["workerid"].removeprefix("gw"))
    count = config.workerinput["workercount"]
    first = files.index(files[len(files) * (worker % count) // count])
    config.args = config.args[first:] + config.args[:first]


def _unexpected_skips(reporter: pytest.TerminalReporter) -> list[pytest.TestReport]:
    """Return the skipped tests, except those that need git history: no script can install that."""
    return [one for one in reporter.stats.get("skipped", []) if NO_HISTORY not in str(one.longrepr)]


def _write_summary(reporter: pytest.TerminalReporter, path: Path) -> None:
    """Write why tests were skipped, and the duration of each file whose tests have all passed."""
    seconds = Counter({argument.partition("::")[0]: 0.0 for argument in reporter.config.args})
    finished = set()
    for report in chain.from_iterable(reporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[report.fspath] += report.duration
            if report.when == "teardown":
                finished.add(report.nodeid)
    reporter.section("slowest files")
    for file, duration_s in seconds.most_common(SLOWEST_FILES):
        reporter.write_line(f"{duration_s:5.0f} s  {file}")

    # An error of a shared fixture may have its cause in any file.
    collected = reporter.config.pluginmanager.get_plugin("session").testscollected
    if not finished or len(finished) != collected or reporter.stats.get("error"):
        seconds.clear()
    skipped = reporter.stats.get("skipped", [])
    for report in (*reporter.stats.get("failed", []), *skipped):
        del seconds[report.fspath]
    skips = [report.longrepr[2].removeprefix("Skipped: ") for report in skipped]
    path.write_text(json.dumps({"skips": skips, "seconds": seconds}))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    path = terminalreporter.config.getoption("summary")
    if path and not hasattr(terminalreporter.config, "workerinput"):
        _write_summary(terminalreporter, path)
    skipped = _unexpected_skips(terminalreporter)
    if skipped and os.environ.get("SWARMPY_NO_SKIPS"):
        terminalreporter.write_line(
            f"SWARMPY_NO_SKIPS is set, but {len(skipped)} tests were skipped", red=True
        )


@pytest.fixture(autouse=True)
def accepted_risks(request: pytest.FixtureRequest) -> Iterator[None]:
    """Apply the marker `accepts`, for a test of what happens once a risk has been taken."""
    items = [item for marker in request.node.iter_markers("accepts") for item in marker.args]
    with accepting(items):
        yield


def pytest_runtest_logfinish() -> None:
    """Free a test's cyclic garbage. That costs less now than in the middle of a later test."""
    gc.collect(0)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if os.environ.get("SWARMPY_NO_SKIPS") and reporter and _unexpected_skips(reporter):
        session.exitstatus = SKIPPED
