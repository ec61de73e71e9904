"""The journeys. A row says what should happen; `known_violations` says where SwarmPy differs."""

from __future__ import annotations

from tests.journeys import events, failover, restarts, small_faults, without_leader
from tests.journeys.daemon_faults import on_a_worker, prevent_start
from tests.journeys.events import NEXT_RELEASE, bad_release
from tests.journeys.journey import ROUTE, Journey, Promise
from tests.journeys.judge import Availability, Outcome, Violation

DOWN = Outcome(Availability.DOWN)
RECOVERS = Outcome(Availability.RECOVERS)
UNINTERRUPTED = Outcome(Availability.UNINTERRUPTED)

JOURNEYS = [
    # Releases
    Journey(
        "good-release",
        events.good_release,
        Promise.DEPLOYMENTS | Promise.PLANS | Promise.DATA,
        swarmpy=Outcome(Availability.UNINTERRUPTED, release=2),
        compose=Outcome(Availability.RECOVERS, release=2),
        ci=True,
    ),
    Journey(
        "unchanged-release",
        events.unchanged_release,
        Promise.PLANS,
        swarmpy=UNINTERRUPTED,
        compose=RECOVERS,  # it recreates a container if the build yields another image id
    ),
    Journey(
        "bad-migration",
        bad_release(NEXT_RELEASE, ("app/migrate.py", "alter table", "alter tabel"), compose_code=1),
        Promise.DEPLOYMENTS | Promise.STATUS,
        swarmpy=UNINTERRUPTED,
        compose=DOWN,
        cause="shop_migrate",
        ci=True,
    ),
    Journey(
        "bad-image-tag",
        bad_release(("compose.yaml", "nginx:1", "nginx:missing"), compose_code=1),
        Promise.DEPLOYMENTS | Promise.STATUS,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        cause="shop_nginx",
    ),
    Journey(
        "bad-web",
        bad_release(NEXT_RELEASE, ("app/web.py", "import time", "imprt time")),
        Promise.DEPLOYMENTS,
        swarmpy=RECOVERS,
        compose=DOWN,
        cause="shop_web",
        # The previous version does not return, because web has a volume.
        known_violations={Violation.NOT_SERVING},
    ),
    Journey(
        "bad-worker",
        bad_release(NEXT_RELEASE, ("app/worker.py", "import time", "imprt time")),
        Promise.DEPLOYMENTS,
        swarmpy=RECOVERS,
        compose=Outcome(Availability.RECOVERS, release=2, has_worker=False),
        cause="shop_worker",
        # Only the worker returns to the previous release.
        known_violations={Violation.WRONG_RELEASE},
    ),
    Journey(
        "bad-database-setting",
        bad_release(
            ("compose.yaml", "postgres:1\n", "postgres:1\n    command: /entrypoint -c fsnyc=on\n"),
            compose_code=1,
        ),
        Promise.DEPLOYMENTS,
        swarmpy=RECOVERS,
        compose=DOWN,
        cause="shop_db",
        # The previous version does not return, although the failed one changed no file.
        known_violations={Violation.NOT_SERVING},
    ),
    Journey(
        "all-pages-500",
        # Any exit code is right, because the errors may be noticed only during probation.
        bad_release(NEXT_RELEASE, ("app/web.py", "pool.connection", "pool.conection"), code=None),
        Promise.DEPLOYMENTS | Promise.STATUS,
        swarmpy=RECOVERS,
        compose=DOWN,
        cause="shop_web",
        edits=[ROUTE],
        # The health check passes, and responses are not counted.
        known_violations={Violation.NOT_SERVING, Violation.STATUS_OMITS_CAUSE},
    ),
    Journey(
        "edited-nginx-config",
        events.edit_nginx_config,
        Promise.DEPLOYMENTS,
        swarmpy=Outcome(Availability.RECOVERS, config=2),
        compose=Outcome(Availability.RECOVERS, config=2),
        # A writable project directory is copied only once.
        known_violations={Violation.WRONG_CONFIG},
    ),
    # Faults
    Journey(
        "web-crash",
        events.crash("web"),
        Promise.SERVING | Promise.DATA,
        swarmpy=RECOVERS,
        compose=RECOVERS,
    ),
    Journey(
        "database-crash",
        events.crash("db"),
        Promise.SERVING | Promise.DATA,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        ci=True,
    ),
    Journey(
        "engine-restart",
        events.restart_engine,
        Promise.SERVING | Promise.STATUS,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        ci=True,
    ),
    Journey(
        "reboot",
        events.reboot,
        Promise.SERVING | Promise.DATA,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        ci=True,
    ),
    Journey(
        "reboot-without-quorum",
        events.reboot_without_quorum,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        cause="NoLeader",
        other_nodes=["manager"],
    ),
    Journey(
        "reboot-and-regained-quorum",
        without_leader.reboot_and_regain_quorum,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=without_leader.FILES_AND_HOOK,
        other_nodes=["manager"],
    ),
    Journey(
        "reboot-with-standby",
        without_leader.reboot_with_standby,
        Promise.SERVING | Promise.DATA,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        cause="NoLeader",
        other_nodes=["manager"],
    ),
    Journey(
        "daemon-restart-without-quorum",
        without_leader.restart_daemon,
        Promise.SERVING,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        cause="NoLeader",
        edits=[ROUTE],
        other_nodes=["manager"],
    ),
    Journey(
        "killed-daemon",
        events.kill_daemon,
        Promise.SERVING,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
    ),
    Journey(
        "frozen-daemon",
        events.freeze_daemon,
        Promise.SERVING,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
    ),
    *(
        Journey(
            name,
            event,
            Promise.SERVING,
            swarmpy=UNINTERRUPTED,
            compose=UNINTERRUPTED,
            edits=[ROUTE],
            other_nodes=other_nodes,
        )
        for name, event, other_nodes in (
            ("killed-daemon-with-route", events.kill_daemon, []),
            ("frozen-daemon-with-route", events.freeze_daemon, []),
            ("daemon-cannot-start", prevent_start, []),
            ("killed-daemon-of-two-managers", events.kill_daemon, ["manager"]),
            ("killed-daemon-of-worker", on_a_worker(events.kill_daemon), ["manager"]),
            ("frozen-daemon-of-worker", on_a_worker(events.freeze_daemon), ["manager"]),
        )
    ),
    Journey(
        "full-disk",
        small_faults.full_disk,
        Promise.SERVING | Promise.STATUS,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[ROUTE],
    ),
    Journey(
        "invalid-configuration",
        small_faults.invalid_configuration,
        Promise.SERVING | Promise.STATUS,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[ROUTE],
    ),
    Journey(
        "damaged-files",
        small_faults.damaged_files,
        Promise.SERVING | Promise.DATA,
        swarmpy=RECOVERS,
        compose=RECOVERS,
    ),
    Journey(
        "damaged-log",
        small_faults.damaged_log,
        Promise.SERVING | Promise.STATUS | Promise.DATA,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[ROUTE],
    ),
    Journey(
        "damaged-log-of-two-managers",
        small_faults.damaged_log,
        Promise.SERVING | Promise.STATUS,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[ROUTE],
        cause="ManagerStateDamaged",
        other_nodes=["manager"],
    ),
    Journey(
        "database-host-lost",
        failover.lose_database_host,
        Promise.SERVING | Promise.PROTECTION,
        swarmpy=RECOVERS,
        compose=None,
        cause="NodeDown",
        edits=[failover.APP_ON_FIRST_HOST],
        other_nodes=["manager", "manager"],
    ),
    # Restarts
    Journey(
        "no-registry",
        restarts.crash_and_reboot_without_registry,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[restarts.ALWAYS_PULL, restarts.STATELESS_NGINX],
        prepare=restarts.start_registry,
    ),
    Journey(
        "no-registry-on-two-hosts",
        restarts.crash_and_reboot_without_registry,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[restarts.ALWAYS_PULL, restarts.STATELESS_NGINX],
        prepare=restarts.start_registry,
        other_nodes=["worker"],
    ),
    Journey(
        "disk-pressure",
        restarts.reboot_and_crash_under_disk_pressure,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        cause="DiskPressure",
        edits=[restarts.STATELESS_NGINX],
    ),
    Journey(
        "boot-without-vpn",
        restarts.boot_without_vpn,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        prepare=restarts.start_vpn,
        edits=[ROUTE],
    ),
    Journey(
        "boot-without-vpn-or-quorum",
        restarts.boot_without_vpn,
        Promise.SERVING,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        prepare=restarts.start_vpn,
        other_nodes=["manager"],
    ),
    # Maintenance
    Journey(
        "backup-and-restore",
        events.back_up_and_restore,
        Promise.PROTECTION,
        swarmpy=RECOVERS,
        compose=None,
        ci=True,
    ),
    Journey(
        "drain",
        events.drain,
        Promise.DATA,
        swarmpy=RECOVERS,
        compose=None,
        other_nodes=["worker"],
        # nginx stops, because its writable project directory stays on the drained node.
        known_violations={Violation.NOT_SERVING},
    ),
    Journey(
        "drain-with-read-only-config",
        events.drain,
        Promise.DATA,
        swarmpy=RECOVERS,
        compose=None,
        edits=[("compose.yaml", "/conf.d", "/conf.d:ro")],
        other_nodes=["worker"],
        ci=True,
    ),
]
