"""A Starlette application on uvicorn, which opens its port only after the application has started.

FAULT makes it a bad version. EARLY_PORT is a further port, which it opens first.
"""

import asyncio
import contextlib
import os
import socket
import sys
import threading
import time

import uvicorn
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

START_S = 1
FAULT = os.environ.get("FAULT")


@contextlib.asynccontextmanager
async def lifespan(_app):
    await asyncio.sleep(START_S)
    yield


async def respond(request):
    if request.method == "POST":
        await asyncio.sleep((await request.json())["duration_s"])
    return PlainTextResponse(f"version {os.environ['VERSION']}")


def crash_after(delay_s):
    time.sleep(delay_s)
    print("fatal: the cache is corrupt", file=sys.stderr)
    os._exit(1)


if __name__ == "__main__":
    if FAULT == "exit":
        sys.exit("fatal: a setting is missing")
    if FAULT:
        threading.Thread(target=crash_after, args=[float(FAULT)], daemon=True).start()
    if early_port := os.environ.get("EARLY_PORT"):
        early = socket.create_server(("0.0.0.0", int(early_port)))
    app = Starlette(routes=[Route("/", respond, methods=["GET", "POST"])], lifespan=lifespan)
    uvicorn.run(app, host="0.0.0.0", port=int(os.environ["PORT"]), access_log=False)
