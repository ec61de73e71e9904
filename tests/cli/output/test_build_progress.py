"""The status line, and the build output that it stands for."""

import sys
from contextlib import suppress

import pytest

from swarmpy.cli.output import render
from swarmpy.cli.output.build_progress import BuildProgress
from swarmpy.cli.output.render import ProgressMode
from swarmpy.errors import ImageMissing
from tests.cli.screen import on_screen

HOLDING_MODES = [ProgressMode.LINE, ProgressMode.NONE]


def test_a_message_replaces_the_status_line_and_stays():
    with on_screen() as screen:
        render.show_status("a long line of progress")
        render.warn("one")
        render.show_status("more progress")
        render.echo("two")
        render.show_status("the last progress")
        assert screen.rows == ["warning: one", "two", "the last progress"]
    assert screen.rows == ["warning: one", "two"]


def test_the_status_line_leaves_an_open_question_alone():
    with on_screen() as screen:
        render.write("Continue? [y/N] ", sys.stderr)
        render.show_status("progress")
        render.clear_status()
        render.write("y\n", sys.stderr)
    assert screen.rows == ["Continue? [y/N] y"]


@pytest.mark.parametrize(("char", "fitting"), [("x", 77), ("日", 38)])
def test_the_status_line_never_wraps(char, fitting):
    with on_screen() as screen:
        render.show_status(char * 200)
        assert screen.rows == [char * fitting]


def test_the_live_table_fits_a_short_terminal_and_leaves_nothing(monkeypatch):
    monkeypatch.setenv("LINES", "5")
    with on_screen() as screen, render.live_table(["TASK"]) as update:
        update([[f"web.{slot}"] for slot in range(1, 10)], "the summary")
        assert screen.rows == ["TASK", "web.1", "web.2", "the summary"]
    assert screen.rows == []


def test_parallel_builds_share_the_line_and_leave_nothing():
    with on_screen() as screen, BuildProgress(ProgressMode.LINE) as progress:
        progress.write("api", b"#5 [2/3] RUN make\n")
        progress.write("api", b"#5 0.31 [100%] linking\n")
        progress.write("web", b"Step 2/4 : COPY . /\n")
        assert screen.rows == ["building web and 1 more: 2/4 : COPY . /"]
        progress.end("web", has_failed=False)
        assert screen.rows == ["building api: [2/3] RUN make"]
    assert screen.rows == []


@pytest.mark.parametrize("mode", HOLDING_MODES)
def test_a_failure_prints_the_whole_output_of_the_build_that_caused_it(mode):
    with on_screen() as screen, suppress(ImageMissing), BuildProgress(mode) as progress:
        for number in range(500):
            progress.write("web", f"line {number}\n".encode())
            progress.write("api", b"other\n")
        progress.end("web", has_failed=True)
        progress.end("api", has_failed=True)
        raise ImageMissing("it failed")
    assert screen.rows == [f"web | line {number}" for number in range(500)]


def test_ctrl_c_leaves_nothing_although_it_ends_the_builds_with_an_error():
    with on_screen() as screen:
        with suppress(KeyboardInterrupt), BuildProgress(ProgressMode.LINE) as progress:
            progress.write("web", b"#5 [2/3] RUN make\n")
            progress.end("web", has_failed=True)
            raise KeyboardInterrupt
        progress.write("api", b"#5 [2/3] RUN make\n")
        assert screen.rows == []


@pytest.mark.parametrize("mode", HOLDING_MODES)
def test_the_warnings_of_the_builder_are_printed_once(mode):
    output = [
        b"#1 WARN: FromAsCasing: wrong case (line 1)\n",
        b"#5 0.52 WARNING: Running pip as root\n",
        b"\x1b[91mWARNING: Running pip as root\n",
        b"[Warning] build-args [A] were not consumed\n",
        b"\x1b[0m - FromAsCasing: wrong case (line 1)\n",
        b" - SecretsUsedInArgOrEnv: PASSWORD (line 2)\n",
    ]
    with on_screen() as screen, BuildProgress(mode) as progress:
        for line in output:
            progress.write("", line)
    assert [row.removeprefix("warning: docker build: ") for row in screen.rows] == [
        "FromAsCasing: wrong case (line 1)",
        "build-args [A] were not consumed",
        "SecretsUsedInArgOrEnv: PASSWORD (line 2)",
    ]


@pytest.mark.parametrize("mode", ProgressMode)
def test_a_build_cannot_control_the_terminal(mode):
    with on_screen() as screen, suppress(ImageMissing), BuildProgress(mode) as progress:
        progress.write("", b"#5 [2/3] \x1b]0;title\x07\x1b[31mred\x1b[2J\r50%\xff\r\n")
        progress.end("", has_failed=True)
        raise ImageMissing("it failed")
    assert screen.rows == [r"#5 [2/3] \x1b]0;title\x07red", "50%\ufffd"]
    assert "\x1b" not in screen.getvalue().replace("\r\x1b[K", "")
