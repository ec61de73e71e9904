"""Translates CPU architectures to Go's names, which images and placement constraints use."""

_ARCHITECTURES = {
    "x86_64": "amd64", "aarch64": "arm64", "armv6l": "arm", "armv7l": "arm", "armv8l": "arm",
    "i386": "386", "i686": "386", "loongarch64": "loong64",
}  # fmt: skip


def go_architecture(machine: str) -> str:
    """Return the GOARCH name for the output of `uname -m`."""
    return _ARCHITECTURES.get(machine, machine)
