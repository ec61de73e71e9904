# Prints the records that it finds below /mnt, adds one every second, and serves its id.
id=$(cut -c-8 /proc/sys/kernel/random/uuid) stop=
echo "start $id"
for d in /mnt/*; do for f in "$d"/*.rec; do [ -f "$f" ] && echo "found $f $(wc -c <"$f")"; done; done
write() { for d in /mnt/*; do (echo >>"$d/$id.${d##*/}.rec") 2>/dev/null; done; echo wrote; }
trap 'stop=${stop:-$((n + ${STOP_S:-0}))}; [ "$stop" -gt "$n" ] || exit 0' TERM
[ -z "$NEEDS" ] || [ -e "$NEEDS" ] || EXIT_AFTER_S=0 EXIT_CODE=1
mkdir -p /www && echo "$id" >/www/index.html
for n in $(seq 0 99999); do
    write
    [ "$n" != "$EXIT_AFTER_S" ] || exit "${EXIT_CODE:-0}"
    [ "$n" != "$stop" ] || exit 0
    [ "$n" != "${START_S:-0}" ] || httpd -p "${PORT:-80}" -h /www
    sleep 1 & wait
done
