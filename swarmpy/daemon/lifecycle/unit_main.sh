#!/bin/sh
# The main process of the systemd unit: unit_main.sh DAEMON-COMMAND...
#
# systemd starts the next daemon only after the main process has exited, but the previous daemon
# serves traffic until the next one has taken over. So this shell exits in its place, on SIGUSR1.
# Otherwise it forwards signals and returns the daemon's exit code. supervise.py does the same.
forward() {
    interrupted=1
    [ -n "$daemon" ] || exit 0
    kill -s "$1" "$daemon" 2>/dev/null
}
daemon=
trap 'forward TERM' TERM INT
trap 'forward USR2' USR2
trap 'exit 0' USR1
SWARMPY_SUPERVISOR_PID=$$ "$@" &
daemon=$!
interrupted=1
while [ -n "$interrupted" ]; do
    interrupted=
    wait "$daemon"
    code=$?
done
environment=${1%/bin/*}
if [ "$code" != 0 ] && [ -e "$environment/digest" ] && ! "$1" -I -c 'import swarmpy' 2>/dev/null; then
    repair="sh $environment/repair.sh"
    [ -e "$environment/repair.sh" ] || repair="install.sh SOURCE && swarmpy restart"
    echo "error: the Python that SwarmPy was installed with has been removed or replaced" >&2
    echo "hint: as root, run: $repair" >&2
fi
[ "$code" = 0 ] || echo "the daemon exited with code $code" >&2
exit "$code"
