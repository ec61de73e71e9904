"""The benchmark server: `python -m bench.network.peer ADDRESS PORT` runs until killed.

A connection's first byte selects the mode: b"p" echoes, b"s" discards all data and acknowledges the
end, and b"c" closes.
"""

import socket
import sys
import threading


def main() -> None:
    with socket.create_server((sys.argv[1], int(sys.argv[2])), backlog=1024) as server:
        print("ready", flush=True)
        while True:
            connection, _ = server.accept()
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            mode = connection.recv(1)
            if mode == b"c":
                connection.close()
                continue
            threading.Thread(target=_serve, args=(connection, mode == b"p"), daemon=True).start()


def _serve(connection: socket.socket, ping: bool) -> None:
    buffer = memoryview(bytearray(1 << 20))
    with connection:
        while count := connection.recv_into(buffer):
            if ping:
                connection.sendall(buffer[:count])
        if not ping:
            connection.sendall(b".")


if __name__ == "__main__":
    main()
