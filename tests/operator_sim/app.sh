# Prints the records that it finds below /mnt, adds one every second, and serves its id.
# Lines start with the uptime, because the engine's timestamps are late after an outage.
say() { read -r now _ </proc/uptime; echo "$now $*"; }
write() { for d in /mnt/*; do [ "$ONLY_READS" ] || echo 2>/dev/null >>"$d/$id.${d##*/}.rec"; done; say wrote; }
trap 'sleep "${STOP_S:-0}"; exit 143' TERM
id=$(cut -c-8 /proc/sys/kernel/random/uuid)
say "start $id ${VERSION:-$(cat /mnt/code/version)}"
for f in /mnt/*/*.rec; do [ -f "$f" ] && say "found $f $(wc -c <"$f")"; done
write
[ -z "$NEEDS" ] || [ -e "$NEEDS" ] || exit 1
[ "$EXIT_AFTER_S" != 0 ] || exit "${EXIT_CODE:-0}"
echo "$id" | tee /tmp/health >/tmp/index.html
[ "$NO_PREFIX" ] || ln -sfn . /tmp/api
[ -z "$FAILS_CHECK" ] || rm /tmp/health
if [ "$STATUS" ]; then
  rm /tmp/index.html; mkdir -p /tmp/cgi-bin
  printf '#!/bin/sh\nprintf "HTTP/1.0 %s Error\r\n\r\n"\n' "$STATUS" >/tmp/cgi-bin/index.cgi
  chmod +x /tmp/cgi-bin/index.cgi
fi
(sleep "${START_S:-0}"; [ "$NO_PORT" ] || exec httpd -f -p "${PORT:-80}" -h /tmp) &
echo $! >/tmp/server.pid
while sleep 1; do write; done &
sleep "${EXIT_AFTER_S:-1d}" & wait $!
exit "${EXIT_CODE:-0}"
