"""`swarmpy stop`: stops the local node's daemon."""

from swarmpy.cli.flags.node import StateDirOption, settings_of
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render

app = command_app()


@app.command()
def stop(state_dir: StateDirOption = None) -> None:
    """Stop the local node's daemon.

    Its containers keep running, but its ingress and DNS stop. The managers declare the node down
    within seconds and replace its tasks on other nodes; to avoid that, use swarmpy restart. With
    systemd, the node starts again at the next boot.

    Volumes with failover: auto first move to their standby nodes without loss, which can take a
    minute. One that cannot move stays on this node, and does not fail over automatically.
    """
    from swarmpy.cli.output.what_if import report_local_loss  # noqa: PLC0415
    from swarmpy.daemon import bootstrap  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon.lifecycle import leases, stop_report  # noqa: PLC0415
    from swarmpy.daemon.restore import recovery  # noqa: PLC0415

    settings = bootstrap.stored_settings(settings_of(state_dir))
    report_local_loss(settings)
    was_running = recovery.is_running(settings)
    with stop_report.printed(settings.state_dir, render.echo, render.warn) as volumes:
        bootstrap.stop(settings)
        bootstrap.stop_foreground(settings)
    if was_running and not volumes and leases.holds_leases(settings.state_dir):
        if cause := leases.release_leases(settings.state_dir):
            render.warn(f"{leases.NOT_RELEASED} ({cause}). To prevent that, run swarmpy start now")
        else:
            render.warn(
                "the daemon did not hand over its volumes with failover: auto. They stay on "
                "this node, and there is no automatic failover until it starts"
            )
    containers = "other containers" if volumes else "containers"
    render.echo(
        f"✔ the daemon has stopped; its {containers} keep running"
        if was_running
        else "the daemon is not running"
    )
