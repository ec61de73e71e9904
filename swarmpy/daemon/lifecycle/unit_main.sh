#!/bin/sh
# The main process of the systemd unit: unit_main.sh DAEMON-COMMAND...
#
# It forwards signals to the daemon, and repairs an installation whose Python is gone. Its exit
# status tells the traffic process whether the node was stopped; see traffic/unit_watch.py.
REPAIR_DELAY_MIN_S=15
REPAIR_DELAY_MAX_S=600
REPAIR_TIMEOUT_S=1800
POLL_S=5

python=$1
environment=${python%/bin/*}
for state_dir; do :; done
# While this file exists, the next start is a repair. It holds the seconds to wait before that.
delay_file=${RUNTIME_DIRECTORY:-/run/swarmpy}/repair-$(printf %s "$state_dir" | cksum | cut -d ' ' -f 1)

forward() {
    interrupted=1 stopping=1
    if [ -n "$child" ] && [ "$child" = "$!" ]; then
        kill -s "$1" "$child" 2>/dev/null
        return
    fi
    # A process that was just forked has done nothing, and could miss any other signal.
    [ -z "$!" ] || kill -s KILL "$!" 2>/dev/null
    [ -z "$restarting" ] || exit 140
    exit 0
}

# run COMMAND...: sets `code`, or exits for a restart.
run() {
    "$@" &
    child=$!
    interrupted=1
    while [ -n "$interrupted" ]; do
        interrupted=
        wait "$child"
        code=$?
    done
    [ -z "$restarting" ] || exit 140
}

is_broken() { [ -e "$environment/digest" ] && ! "$python" -I -c 'import swarmpy' 2>/dev/null; }

# Waits, and makes one attempt. A stop or a restart ends it, and resets the delay.
repair() {
    trap 'restarting=1; forward TERM' USR2
    read -r delay_s <"$delay_file" || delay_s=$REPAIR_DELAY_MAX_S
    rm "$delay_file"
    systemd-notify --status="Repairing the installation" \
        "EXTEND_TIMEOUT_USEC=$((delay_s + REPAIR_TIMEOUT_S + 60))000000"
    unset NOTIFY_SOCKET
    waited_s=0
    while [ "$waited_s" -lt "$delay_s" ] && is_broken && [ -z "$stopping" ]; do
        run sleep "$POLL_S"
        waited_s=$((waited_s + POLL_S))
    done
    if is_broken && [ -z "$stopping" ]; then
        # timeout passes a signal on to all processes. Compiling would add minutes to the outage.
        run timeout "$REPAIR_TIMEOUT_S" sh "$environment/repair.sh" --no-compile
    fi
    [ -z "$stopping" ] || exit 0
    if ! is_broken; then
        echo "the installation has been repaired" >&2
        return
    fi
    delay_s=$((delay_s * 2))
    [ "$delay_s" -ge "$REPAIR_DELAY_MIN_S" ] || delay_s=$REPAIR_DELAY_MIN_S
    [ "$delay_s" -le "$REPAIR_DELAY_MAX_S" ] || delay_s=$REPAIR_DELAY_MAX_S
    echo "$delay_s" >"$delay_file"
    echo "the repair failed; the next attempt is in $delay_s s" >&2
}

child='' restarting='' stopping=''
trap 'restarting=; forward TERM' TERM INT
trap 'restarting=1; forward USR2' USR2
if [ -e "$delay_file" ] && is_broken; then
    repair
    exit 1 # systemd starts the unit again
fi
rm -f "$delay_file"
export SWARMPY_SUPERVISOR_PID=$$
run "$@"
if [ "$code" != 0 ] && is_broken; then
    echo "error: the Python that SwarmPy was installed with has been removed or replaced" >&2
    # This start fails first: apt may be waiting for it, and the repair may need apt's lock.
    echo 0 >"$delay_file"
    echo "hint: wait while the unit runs $environment/repair.sh" >&2
fi
[ "$code" = 0 ] || echo "the daemon exited with code $code" >&2
# Status 2 would leave the unit failed, which ends the traffic process.
for lock in "$state_dir"/previous-*.lock; do
    if [ "$code" = 2 ] && [ -e "$lock" ] && ! flock -ns "$lock" true; then code=1; fi
done
exit "$code"
