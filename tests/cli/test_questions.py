"""Questions on a real pseudo-terminal."""

import shlex
import sys
from pathlib import Path

import pytest

import swarmpy
from tests.e2e.terminal import on_terminal

pytestmark = pytest.mark.slow

PROGRAM = """
import sys
from swarmpy.cli import questions
questions.TIMEOUT_S = float(sys.argv[1])
person = questions.Questions(assume_yes=False)
answers = [person.ask(text, "--yes") for text in sys.argv[2:] if person.can_ask]
print("answers:", *answers, "end")
"""


def asking(timeout_s, *texts, shell="{}"):
    command = shlex.join([sys.executable, "-c", PROGRAM, str(timeout_s), *texts])
    environment = {"PATH": "/usr/bin:/bin", "PYTHONPATH": str(Path(swarmpy.__file__).parents[1])}
    return on_terminal(["bash", "-c", shell.format(command)], environment)


def test_only_what_is_typed_after_a_question_answers_it():
    with asking(60, "One?", "Two?", "Three?", shell="read; {}") as terminal:
        terminal.type("start\ny\n")
        for text, keys in [("One?", "\n"), ("Two?", "what\n"), ("Two?", "n\x7fYes\n")]:
            terminal.expect(f"{text} [y/N] ")
            terminal.type(keys)
        terminal.expect("Three?")
        terminal.type("n\n")
        assert "answers: False True False" in terminal.expect(" end")
        assert not terminal.is_raw()


def test_silence_means_no_and_a_script_keeps_its_input():
    with asking(0.1, "One?", "Two?", shell="read; {}; read; echo got $REPLY.") as terminal:
        terminal.type("start\nyes\n")
        shown = terminal.expect("got yes.")
    assert "answers: False False" in shown


@pytest.mark.parametrize(
    "shell", ["CI=true {}", "{} </dev/null", "{} 2>&1 | cat", "set -m; {} & wait"]
)
def test_nothing_is_asked_outside_the_foreground_of_a_terminal(shell):
    with asking(0.1, "One?", shell=shell) as terminal:
        assert "One?" not in terminal.expect("answers: end")
