"""A person at the terminal of the CLI, for tests that run it in their own process."""

from swarmpy.cli.questions import Questions


class Person:
    """Presses no key, unless `answer` is set."""

    def __init__(self, monkeypatch):
        self.answer = None
        self.silent_answers = []
        """For each question so far, what silence has meant."""
        monkeypatch.setattr(Questions, "can_ask", property(lambda one: not one._assume_yes))
        monkeypatch.setattr(Questions, "ask", self._ask)

    def _ask(self, _question, *, on_silence=True):
        self.silent_answers.append(on_silence)
        return on_silence if self.answer is None else self.answer
