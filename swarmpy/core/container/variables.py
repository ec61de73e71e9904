"""Fills in $(NAME), as Kubernetes does in the command, arguments and environment of a container.

    $(NAME)   a variable of the container; what it does not have stays as it is written
    $$(NAME)  $(NAME)

Source: https://kubernetes.io/docs/tasks/inject-data-application/define-interdependent-environment-variables/
"""

from __future__ import annotations

import re
from collections.abc import Mapping

_REFERENCE = re.compile(r"\$(\$\(|\(([^()]+)\))")


def expand(text: str, environment: Mapping[str, str]) -> str:
    """Return the text with every variable that `environment` has in its place."""

    def value(found: re.Match[str]) -> str:
        if found[2] is None:
            return "$("
        return environment.get(found[2], found[0])

    return _REFERENCE.sub(value, text) if "$" in text else text


def expand_all(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with its own variables in their places; what refers to itself, also
    by way of others, stays as it is written there.
    """
    done: dict[str, str] = {}

    def resolve(name: str, above: tuple[str, ...]) -> str:
        if name not in done:
            text = environment[name]
            inner = {
                other: resolve(other, (*above, name))
                for _, other in _REFERENCE.findall(text)
                if other in environment and other not in above and other != name
            }
            done[name] = expand(text, inner)
        return done[name]

    return {name: resolve(name, ()) for name in environment}
