"""Starts the `swarmpy` command."""

import sys


def main() -> None:
    """Run the CLI. `dial-stdio` runs for every SSH connection, so it does not load the CLI."""
    if sys.argv[1:2] == ["dial-stdio"]:
        from swarmpy.cli.local import dial_stdio  # noqa: PLC0415

        sys.exit(dial_stdio.main(sys.argv[2:]))
    from swarmpy.cli import main as cli  # noqa: PLC0415

    cli.main()


if __name__ == "__main__":
    main()
