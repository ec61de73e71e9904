"""Measures how soon the dashboard's pages appear in Chromium, and what they cost the leader.

    python -m bench.control_plane.dashboard [--agents 100] [--tasks 1000 10000] [--runs 3]

Each run loads a page into a new browser profile, so nothing is cached on either side: from
`swarmpy ui`, and then from the leader itself, with a login link.
As in listing.py, the slowest concurrent write bounds the delay of heartbeats and Raft.
"""

import argparse
import asyncio
import os
import shutil
import signal
import statistics
import time

from playwright.async_api import Browser, async_playwright

from bench.control_plane.cluster import Cluster, cluster
from bench.control_plane.listing import SWARMPY, step
from bench.report import row, title
from swarmpy.pb.specs_pb2 import ClusterSpec

PAGES = {
    "overview": ("", [".tiles", ".node-map li", ".feed li"]),
    "services": ("#/services", ["tbody tr"]),
    "tasks": ("#/tasks", ["tbody tr"]),
}
"""Name -> its route, and the elements that it has once it is complete."""
ALL_PRESENT = "selectors => selectors.every(item => document.querySelector(item))"


async def load(browser: Browser, url: str, selectors: list[str]) -> tuple[float, int]:
    """Return the seconds until the page is complete, and the characters of its live data."""
    sizes: list[int] = []
    async with await browser.new_context(ignore_https_errors=True) as context:
        page = await context.new_page()
        await page.goto("data:text/html,")  # starts the renderer, which a user's browser has done
        page.on(
            "websocket", lambda ws: ws.on("framereceived", lambda text: sizes.append(len(text)))
        )
        began_s = time.monotonic()
        await page.goto(url, wait_until="commit")
        await page.wait_for_function(ALL_PRESENT, arg=selectors)
        return time.monotonic() - began_s, sum(sizes)


async def measure_page(
    swarm: Cluster, browser: Browser, what: str, urls: list[str], selectors: list[str]
) -> None:
    async with step(swarm, f"{what}, {len(urls)} loads"):
        results = [await load(browser, url, selectors) for url in urls]
    times_s = [took_s for took_s, _ in results]
    median_s, size = statistics.median(times_s), results[0][1]
    row("  complete after", f"{median_s:.2f} s, slowest {max(times_s):.2f} s; {size >> 10} KiB")


async def leader_link(swarm: Cluster) -> str:
    host = swarm.managers[0].settings.api_address.rpartition(":")[0]
    return next(
        url for url in (await swarm.client.create_dashboard_link()).urls if f"/{host}:" in url
    )


async def measure(browser: Browser, agent_count: int, task_count: int, runs: int) -> None:
    async with cluster(agent_count) as swarm:
        await swarm.client.update_cluster(ClusterSpec(dashboard={"enabled": True}))
        await swarm.fill(task_count)
        title(f"{agent_count} agents, {task_count} tasks")
        server = await asyncio.create_subprocess_exec(
            *(SWARMPY, "ui", "--no-browser"),
            stdout=asyncio.subprocess.PIPE,
            env=os.environ | {"SWARMPY_HOST": swarm.managers[0].address},
        )
        try:
            assert server.stdout is not None
            url = (await server.stdout.readline()).decode().strip()
            async with step(swarm, "nothing"):
                await asyncio.sleep(1)
            for name, (route, selectors) in PAGES.items():
                await measure_page(swarm, browser, name, [url + route] * runs, selectors)
            links = [await leader_link(swarm) for _ in range(runs)]
            await measure_page(
                swarm, browser, "overview on the leader", links, PAGES["overview"][1]
            )
        finally:
            server.send_signal(signal.SIGINT)
            await server.communicate()


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=100)
    parser.add_argument("--tasks", type=int, nargs="+", default=[1000, 10_000])
    parser.add_argument("--runs", type=int, default=3)
    args = parser.parse_args()
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=shutil.which("chromium"))
        for task_count in args.tasks:
            await measure(browser, args.agents, task_count, args.runs)
        await browser.close()


if __name__ == "__main__":
    asyncio.run(main())
