#!/bin/sh
# The main process of the systemd unit: unit_main.sh DAEMON-COMMAND...
#
# It forwards signals to the daemon and explains its failures. Its exit status tells the traffic
# process whether the node was stopped; see traffic/unit_watch.py.
forward() {
    interrupted=1
    [ -n "$daemon" ] || exit 0
    kill -s "$1" "$daemon" 2>/dev/null
}
daemon=
restarting=
trap 'restarting=; forward TERM' TERM INT
trap 'restarting=1; forward USR2' USR2
SWARMPY_SUPERVISOR_PID=$$ "$@" &
daemon=$!
interrupted=1
while [ -n "$interrupted" ]; do
    interrupted=
    wait "$daemon"
    code=$?
done
[ -z "$restarting" ] || exit 140
environment=${1%/bin/*}
if [ "$code" != 0 ] && [ -e "$environment/digest" ] && ! "$1" -I -c 'import swarmpy' 2>/dev/null; then
    repair="sh $environment/repair.sh"
    [ -e "$environment/repair.sh" ] || repair="install.sh SOURCE && swarmpy restart"
    echo "error: the Python that SwarmPy was installed with has been removed or replaced" >&2
    echo "hint: as root, run: $repair" >&2
fi
[ "$code" = 0 ] || echo "the daemon exited with code $code" >&2
# Status 2 would leave the unit failed, which ends the traffic process.
for state_dir; do :; done
for lock in "$state_dir"/previous-*.lock; do
    if [ "$code" = 2 ] && [ -e "$lock" ] && ! flock -ns "$lock" true; then code=1; fi
done
exit "$code"
