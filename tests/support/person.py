"""A person at the terminal of the CLI, for tests that run it in their own process."""

from swarmpy.cli.questions import Questions


class Person:
    """Presses no key, unless `answer` is set."""

    def __init__(self, monkeypatch):
        self.answer = None
        self.questions = []
        """What has been asked so far."""
        monkeypatch.setattr(Questions, "can_ask", property(lambda one: not one._assume_yes))
        monkeypatch.setattr(Questions, "ask", self._ask)

    def _ask(self, question, _flag):
        self.questions.append(question)
        return bool(self.answer)
