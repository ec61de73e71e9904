"""Measures how soon the dashboard's pages appear in Chromium, and what they cost the leader.

    python -m bench.control_plane.dashboard [--agents 100] [--tasks 1000 10000] [--runs 3]

Each run loads a page from `swarmpy ui` into a new browser profile, so nothing is cached on either
side. As in listing.py, the slowest concurrent write bounds the delay of heartbeats and Raft.
"""

from __future__ import annotations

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
    async with await browser.new_context() as context:
        page = await context.new_page()
        page.on(
            "websocket", lambda ws: ws.on("framereceived", lambda text: sizes.append(len(text)))
        )
        began_s = time.monotonic()
        await page.goto(url, wait_until="commit")
        await page.wait_for_function(ALL_PRESENT, arg=selectors)
        return time.monotonic() - began_s, sum(sizes)


async def measure_pages(swarm: Cluster, browser: Browser, url: str, runs: int) -> None:
    for name, (route, selectors) in PAGES.items():
        async with step(swarm, f"{name}, {runs} loads"):
            results = [await load(browser, url + route, selectors) for _ in range(runs)]
        times_s = [took_s for took_s, _ in results]
        median_s, size = statistics.median(times_s), results[0][1]
        row("  complete after", f"{median_s:.2f} s, slowest {max(times_s):.2f} s; {size >> 10} KiB")


async def measure(browser: Browser, agent_count: int, task_count: int, runs: int) -> None:
    async with cluster(agent_count) as swarm:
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
            await measure_pages(swarm, browser, url, runs)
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
