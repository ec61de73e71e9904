"""A fake builder for the nodes of a simulated swarm."""

import asyncio
import io
import tarfile
from functools import partial

from swarmpy.pb.builds_pb2 import BuildRequest, BuildResult
from swarmpy.pb.images_pb2 import ImageSweep, ImageSweepReport
from swarmpy.rpc.transfer_stream import receive_file, send_file
from tests.gitops.team import FOLLOW
from tests.support.images import SampleImage

WEB = "services: {web: {build: {context: app, args: [TOKEN]}}}"


async def inline(work):
    return work()


class Builders:
    """An image depends on its Dockerfile, which is "broken", "slow" or anything else.

    A build that pulls appends `new_base` to it. Each build prints an item of `output` per second.
    """

    def __init__(self, team):
        self.started, self.running = [], []
        self.new_base = ""
        self.output = []
        for name, host in team.cluster.hosts.items():
            serve = host.daemon.running_agent.transfers.serve
            serve("image.build", partial(self._build, name))
            serve("image.push", self._store)
            serve("image.copy", self._store)
            serve("image.sweep", self._sweep)

    async def _build(self, node, stream, _subject):
        await receive_file(stream, data := io.BytesIO(), inline)
        await receive_file(stream, archive := io.BytesIO(), inline)
        with tarfile.open(fileobj=io.BytesIO(archive.getvalue())) as tar:
            text = tar.extractfile("./app/Dockerfile").read()
        request = BuildRequest.FromString(data.getvalue())
        if any(option.name == "pull" for option in request.steps[0].options):
            text += self.new_base.encode()
        self.started.append(node)
        self.running.append(node)
        try:
            for lines in self.output:
                progress = BuildResult(log=lines, is_partial=True)
                await send_file(stream, io.BytesIO(progress.SerializeToString()), inline)
                await asyncio.sleep(1)
            await asyncio.wait_for(stream.receive(), 300 if b"slow" in text else 2)
        except TimeoutError:
            result = BuildResult(offers=[{"config": SampleImage(text).config, "layer_sizes": [1]}])
            if b"broken" in text:
                result = BuildResult(error="exit 1", log=str(request))
            await send_file(stream, io.BytesIO(result.SerializeToString()), inline)
        finally:
            self.running.remove(node)

    async def _store(self, stream, _subject):
        await stream.receive()
        await stream.send(b"")
        await stream.send(b"")

    async def _sweep(self, stream, _subject):
        held = ImageSweep.FromString(await stream.receive()).keep
        await stream.send(ImageSweepReport(held=held, complete=True).SerializeToString())


def image(dockerfile):
    return f"shop-web:{SampleImage(dockerfile.encode()).content_id[7:19]}"


async def follow(team, flags=""):
    builders = Builders(team)
    team.push("Add web", WEB, app__Dockerfile="1")
    assert "succeeded" in await team.run(f"{FOLLOW} {flags}")
    assert team.images() == [image("1")]
    return builders
