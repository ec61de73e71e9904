"""Lists each stack with its history, using the async client: python report.py"""

import asyncio

from swarmpy import Client
from swarmpy.pb.objects_pb2 import RevisionOutcome


async def main() -> None:
    async with await Client.connect() as client:
        for row in await client.stacks():
            print(f"{row.stack.name}: {row.tasks_running} of {row.tasks_wanted} tasks running")
            for revision in await client.stack_revisions(row.stack.name):
                print(" ", revision.number, RevisionOutcome.Name(revision.outcome), revision.reason)


asyncio.run(main())
