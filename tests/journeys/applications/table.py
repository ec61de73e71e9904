"""The journeys of real applications, and small forms of the same incidents for CI."""

from dataclasses import replace

from tests.journeys.applications import events
from tests.journeys.applications.clients import BUSYBOX, DJANGO, RABBITMQ, SYNAPSE, WORDPRESS
from tests.journeys.applications.images import SYNAPSE_RELEASES
from tests.journeys.events import crash, reboot
from tests.journeys.journey import WEB_ROUTE, Edit, Journey, Promise
from tests.journeys.judge import Availability, Outcome

DOWN = Outcome(Availability.DOWN, has_worker=False)
RECOVERS = Outcome(Availability.RECOVERS, has_worker=False)
UNINTERRUPTED = Outcome(Availability.UNINTERRUPTED, has_worker=False)

FILE = "compose.yaml"
DUMP: Edit = (FILE, "/mysql\n", "/mysql\n      - ./dump.sql:/docker-entrypoint-initdb.d/dump.sql\n")
WRONG_DATABASE: Edit = (FILE, "DB_HOST: db", "DB_HOST: 127.0.0.1:9")
NEXT_RELEASE: Edit = (FILE, "RELEASE: 1", "RELEASE: 2")
MISSING_CURL: Edit = (FILE, "wget, -qO-", "curl, -fsS")
MISSING_WGET: Edit = (FILE, "curl, -fsS", "wget, -qO-")

NEXT_IMAGE: Edit = (FILE, "    ports:\n", "    image: localhost:5000/busybox:2\n    ports:\n")
BROKEN_WORKER: Edit = (FILE, "sleep 99999", "sleep invalid")
NO_WEB_CHECK: Edit = (FILE, '[CMD, wget, -qO-, "http://127.0.0.1/"]', "[NONE]")

SCHEMA: list[Edit] = [
    ("db.sh", "set -e\n", 'set -e\n[ -z "$PATH_INFO" ] || touch "/data$PATH_INFO"\n'),
    ("db-start.sh", "exec httpd", "ln -sf /data /www/\nexec httpd"),
    ("web.sh", "if orders", 'if ! wget -q --spider "http://db/data/v$((RELEASE + 1))" && orders'),
]
"""The database stores the versions of its schema, and the web server refuses a newer one."""
MIGRATES_SCHEMA: Edit = (
    FILE,
    "httpd -f -h /www",
    "sh -ec 'wget -qO- http://db/cgi-bin/index.cgi/v2; exec httpd -f -h /www'",
)

MIGRATION_S = 100
OWN_PROXY: Edit = (
    "web.sh",
    "if orders",
    "if [ -e /migrating ]; then\n    printf 'Status: 502 Bad Gateway\\r\\n\\r\\n'\nelif orders",
)
MIGRATES_SLOWLY: Edit = (
    FILE,
    "httpd -f -h /www",
    f"sh -c 'touch /migrating; httpd -f -h /www & sleep {MIGRATION_S}; rm /migrating; wait'",
)

DJANGO_MIGRATION = "shop/migrations/0002_order_total.py"
DJANGO_RELEASE: list[Edit] = [
    (
        "shop/models.py",
        "TextField()\n",
        "TextField()\n    total = models.IntegerField(null=True)\n",
    ),
    ("shop/urls.py", "RELEASE = 1", "RELEASE = 2"),
]

SLOW_WAL_ARCHIVE = """
cd "$PGDATA"
echo "restore_command = 'sleep 10; false'" >>postgresql.conf
echo "hot_standby = off" >>postgresql.conf
touch recovery.signal
"""
"""The recovery asks the archive several times, so it is long on any machine."""


def replace_unhealthy_after(seconds: int) -> Edit:
    """Only the small forms may shorten the wait."""
    return FILE, "&base\n", f"&base\n  x-swarmpy: {{replace_unhealthy: {seconds}s}}\n"


def worker(image: str) -> Edit:
    """Add a service that starts after the web server."""
    service = f"""
  worker:
    image: localhost:5000/{image}
    entrypoint: sleep 99999
    init: true
    restart: always
    depends_on: [web]
"""
    return FILE, "\nvolumes:\n", f"{service}\nvolumes:\n"


JOURNEYS = [
    # The longest row comes first, so that the others run beside it.
    Journey(
        "wordpress-hung-server",
        events.hang_web(events.REPLACE_WITH_DATA_AFTER_S),
        Promise.SERVING | Promise.STATUS,
        application=WORDPRESS,
        swarmpy=RECOVERS,
        compose=DOWN,
    ),
    Journey(
        "mariadb-long-import",
        events.expect_every_table("mariadb", "-pexample", "wordpress", "-e", "show tables"),
        Promise.DATA | Promise.DEPLOYMENTS,
        application=WORDPRESS,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        first_deployment=events.deploy_with_long_import,
        edits=[DUMP],
    ),
    Journey(
        "postgres-long-recovery",
        events.crash_with_long_recovery(SLOW_WAL_ARCHIVE),
        Promise.SERVING | Promise.DATA,
        application=SYNAPSE,
        swarmpy=RECOVERS,
        compose=RECOVERS,
    ),
    Journey(
        "wordpress-wrong-check",
        events.stay_unhealthy("web", 60),
        Promise.SERVING | Promise.STATUS,
        application=WORDPRESS,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        cause="Unhealthy",
        first_deployment=events.deploy_with_wrong_check,
        edits=[MISSING_WGET],
    ),
    Journey(
        "wordpress-full-disk",
        events.fill_disk(30),
        Promise.SERVING | Promise.DATA,
        application=WORDPRESS,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        small_disk=True,
    ),
    Journey(
        "wordpress-never-healthy-release",
        events.release_that_is_never_healthy(WRONG_DATABASE),
        Promise.DEPLOYMENTS,
        application=WORDPRESS,
        swarmpy=RECOVERS,
        compose=DOWN,
        cause="shop_web",
    ),
    Journey(
        "synapse-upgrade",
        events.release((FILE, *SYNAPSE_RELEASES)),
        Promise.DEPLOYMENTS | Promise.DATA,
        application=SYNAPSE,
        swarmpy=replace(RECOVERS, release=2),
        compose=replace(RECOVERS, release=2),
    ),
    Journey(
        "synapse-upgrade-beside-failing-worker",
        events.release((FILE, *SYNAPSE_RELEASES), BROKEN_WORKER, code=4),
        Promise.DEPLOYMENTS | Promise.SERVING,
        application=SYNAPSE,
        swarmpy=replace(RECOVERS, release=2),
        compose=replace(RECOVERS, release=2),
        cause="shop_worker",
        edits=[worker("postgres:15")],
    ),
    Journey(
        "django-built-with-long-migration",
        events.release_with_migration_file(DJANGO_MIGRATION, 60, *DJANGO_RELEASE),
        Promise.DEPLOYMENTS | Promise.DATA,
        application=DJANGO,
        swarmpy=replace(RECOVERS, release=2),
        compose=replace(RECOVERS, release=2),
    ),
    Journey(
        "rabbitmq-crash",
        crash("broker"),
        Promise.SERVING | Promise.DATA,
        application=RABBITMQ,
        swarmpy=RECOVERS,
        compose=RECOVERS,
    ),
    Journey(
        "rabbitmq-reboot",
        reboot,
        Promise.SERVING | Promise.DATA,
        application=RABBITMQ,
        swarmpy=RECOVERS,
        compose=RECOVERS,
    ),
    # Small forms
    Journey(
        "busybox-long-import",
        events.expect_every_table("ls", "/data"),
        Promise.DATA | Promise.DEPLOYMENTS,
        application=BUSYBOX,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        first_deployment=events.deploy_with_long_import,
        edits=[(FILE, "PER_TABLE: 0", "PER_TABLE: 1"), replace_unhealthy_after(1)],
        ci=True,
    ),
    Journey(
        "busybox-long-recovery",
        events.crash_with_long_recovery("touch /data/needs-recovery"),
        Promise.SERVING | Promise.DATA,
        application=BUSYBOX,
        swarmpy=RECOVERS,
        compose=RECOVERS,
        edits=[replace_unhealthy_after(1)],
        ci=True,
    ),
    Journey(
        "busybox-wrong-check",
        events.stay_unhealthy("web", 4),
        Promise.SERVING | Promise.STATUS,
        application=BUSYBOX,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        cause="Unhealthy",
        first_deployment=events.deploy_with_wrong_check,
        edits=[MISSING_CURL, replace_unhealthy_after(1)],
        ci=True,
    ),
    Journey(
        "busybox-release-with-wrong-check",
        events.release(NEXT_RELEASE),
        Promise.DEPLOYMENTS | Promise.STATUS,
        application=BUSYBOX,
        swarmpy=replace(UNINTERRUPTED, release=2),
        compose=replace(RECOVERS, release=2),
        cause="Unhealthy",
        first_deployment=events.deploy_with_wrong_check,
        edits=[MISSING_CURL],
    ),
    Journey(
        "busybox-migration-beside-failing-worker",
        events.release(NEXT_RELEASE, NEXT_IMAGE, MIGRATES_SCHEMA, BROKEN_WORKER, code=4),
        Promise.DEPLOYMENTS | Promise.SERVING,
        application=BUSYBOX,
        swarmpy=replace(RECOVERS, release=2),
        compose=replace(RECOVERS, release=2),
        cause="shop_worker",
        edits=[*SCHEMA, NO_WEB_CHECK, worker("busybox")],
    ),
    Journey(
        "busybox-502-during-migration",
        events.release_that_migrates(MIGRATION_S, NEXT_RELEASE, NEXT_IMAGE, MIGRATES_SLOWLY),
        Promise.DEPLOYMENTS | Promise.STATUS,
        application=BUSYBOX,
        swarmpy=replace(RECOVERS, release=2),
        compose=replace(RECOVERS, release=2),
        edits=[WEB_ROUTE, OWN_PROXY, NO_WEB_CHECK],
    ),
    Journey(
        "busybox-full-disk",
        events.fill_disk(4),
        Promise.SERVING | Promise.DATA,
        application=BUSYBOX,
        swarmpy=UNINTERRUPTED,
        compose=UNINTERRUPTED,
        edits=[replace_unhealthy_after(1)],
        small_disk=True,
        ci=True,
    ),
    Journey(
        "busybox-crash-on-full-disk",
        events.crash_on_full_disk,
        Promise.SERVING | Promise.DATA | Promise.STATUS,
        application=BUSYBOX,
        swarmpy=RECOVERS,
        compose=DOWN,
        small_disk=True,
    ),
    Journey(
        "busybox-hung-server",
        events.hang_web(1),
        Promise.SERVING,
        application=BUSYBOX,
        swarmpy=RECOVERS,
        compose=DOWN,
        edits=[replace_unhealthy_after(1)],
        ci=True,
    ),
    Journey(
        "busybox-never-healthy-release",
        events.release_that_is_never_healthy(NEXT_RELEASE, WRONG_DATABASE),
        Promise.DEPLOYMENTS,
        application=BUSYBOX,
        swarmpy=UNINTERRUPTED,
        compose=DOWN,
        cause="shop_web",
        ci=True,
    ),
]
