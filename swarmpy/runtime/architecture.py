"""Translates CPU architectures to Go's names, which images and placement constraints use."""

from __future__ import annotations

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}


def go_architecture(machine: str) -> str:
    """Return the GOARCH name for the output of `uname -m`."""
    return _ARCHITECTURES.get(machine, machine)
