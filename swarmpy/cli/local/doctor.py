"""`swarmpy doctor`: checks this host for problems and suggests fixes."""

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.flags.node import StateDirOption, settings_of
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render

if TYPE_CHECKING:
    from swarmpy.daemon.diagnostics.doctor import Finding

app = command_app()


@app.command()
def doctor(
    output: FormatOption = Format.TABLE,
    state_dir: StateDirOption = None,
    bundle: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Write the data for a bug report to a new JSON file."),
    ] = None,
) -> None:
    """Check this host for problems and suggest fixes.

    Exit codes: 0 all checks passed or the bundle was written, 1 a check failed.
    """
    if bundle is not None:
        from swarmpy.cli.diagnose.bundle import write_bundle  # noqa: PLC0415

        missing = write_bundle(settings_of(state_dir), bundle)
        if output is Format.TABLE:
            render.echo(f"✔ wrote {bundle}; unavailable parts: {', '.join(missing) or 'none'}")
        else:
            render.dump({"file": str(bundle), "unavailable": missing}, output)
        return
    from swarmpy.daemon.diagnostics import doctor as checks  # noqa: PLC0415  keeps --help fast

    findings = checks.check(settings_of(state_dir))
    if output is Format.TABLE:
        _print(findings)
    else:
        render.dump([asdict(finding) for finding in findings], output)
    if not all(finding.ok for finding in findings):
        raise typer.Exit(1)


def _print(findings: list[Finding]) -> None:
    width = max((len(finding.name) for finding in findings), default=0)
    for finding in findings:
        render.echo(f"{'✔' if finding.ok else '✘'} {finding.name:{width}}  {finding.what}")
        if finding.remedy and finding.needs_attention:
            lines = finding.remedy.splitlines()
            if finding.name == "firewall":  # commands, to be copied as they are
                lines.insert(0, "run as root:")
            for index, line in enumerate(lines):
                render.echo(f"  {'':{width}}  {' ' if index else '→'} {line}")
