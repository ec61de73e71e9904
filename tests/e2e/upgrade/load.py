"""Sends HTTP requests until stdin closes: `load.py [HOST-HEADER@]ADDRESS:PORT...`.

Each target gets one client that reuses its connection and one that opens a new one for every
request. Nothing is retried. The result is printed as JSON.
"""

import http.client
import json
import sys
import threading
import time

PAUSE_S = 0.1
TIMEOUT_S = 15
REQUESTS_MIN = 10


def send(target, keep_alive, stop, result):
    host, _, address = target.rpartition("@")
    connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
    while not stop.is_set() or result["succeeded"] + len(result["failed"]) < REQUESTS_MIN:
        time.sleep(PAUSE_S)
        began_s = time.monotonic()
        try:
            connection.request("GET", "/", headers={"Host": host or address})
            response = connection.getresponse()
            if b"hello from" in response.read() and response.status == 200:
                result["succeeded"] += 1
            else:
                result["failed"].append(f"{time.strftime('%X')} status {response.status}")
        except (OSError, http.client.HTTPException) as error:
            result["failed"].append(f"{time.strftime('%X')} {error!r}")
            connection.close()
        result["slowest_s"] = max(result.get("slowest_s", 0), round(time.monotonic() - began_s, 2))
        if not keep_alive:
            connection.close()


def main():
    stop, results, threads = threading.Event(), {}, []
    for target in sys.argv[1:]:
        for keep_alive in (True, False):
            result = results[f"{target} {keep_alive=}"] = {"succeeded": 0, "failed": []}
            threads.append(threading.Thread(target=send, args=(target, keep_alive, stop, result)))
            threads[-1].start()
    sys.stdin.read()
    stop.set()
    for thread in threads:
        thread.join()
    json.dump(results, sys.stdout)


if __name__ == "__main__":
    main()
