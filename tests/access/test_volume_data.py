"""The sizes of volumes, the files of their backups and last deployments stay in their namespace."""

import io

import pytest

from swarmpy.core.storage.backups.snapshots import NAMESPACE_ID_TAG, volume_tags
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.pb.backups_pb2 import Repository
from tests.access.matrix import FOREIGN, OWN, matrix
from tests.manager.tenants import manifest

POD_READER = f"""
kind: Role
apiVersion: rbac.authorization.k8s.io/v1
metadata: {{name: pods, namespace: {OWN}}}
rules: [{{apiGroups: [""], resources: [pods], verbs: [list]}}]
---
kind: RoleBinding
apiVersion: rbac.authorization.k8s.io/v1
metadata: {{name: pods, namespace: {OWN}}}
roleRef: {{kind: Role, name: pods}}
subjects: [{{kind: ServiceAccount, name: none, namespace: {OWN}}}]
"""


async def back_up(swarm, namespace, tagged_as):
    """Return the id of a snapshot of volume db, whose one file has the text `tagged_as`."""

    async def content():
        yield tagged_as.encode()

    view = swarm.store.view
    repository, volume = view.repositories.get("backups"), view.volumes.resolve(f"{namespace}_db")
    tags = volume_tags(view.cluster.id, repository, tagged_as, volume)
    tags["volume-id"] = f"earlier-volume-of-{tagged_as}"
    tags[NAMESPACE_ID_TAG] = view.stacks.resolve(tagged_as).id
    saved = await swarm.backup_engine.backup_stream(repository.access, "file", content, tags, 1000)
    return saved.snapshot_id


async def test_only_an_editor_reads_files_and_only_those_of_the_own_namespace():
    async with matrix() as swarm:
        repository = Repository(id="backups", name="backups", is_default=True)
        await swarm.backup_engine.init(repository.access)
        async with swarm.store.update() as tx:
            tx.repositories.create(repository)
        await back_up(swarm, OWN, OWN)
        foreign_ids = [await back_up(swarm, name, FOREIGN) for name in (OWN, FOREIGN)]
        swarm.save()

        async def listed(role, volume=f"{OWN}_db", path="file", **selection):
            return await swarm.clients[role].backup_files(volume, path, **selection)

        async def downloaded(role, volume=f"{OWN}_db", path="file", **selection):
            output = io.BytesIO()
            await swarm.clients[role].download_backup_file(volume, path, output, **selection)
            return output.getvalue()

        assert await downloaded("edit") == OWN.encode()
        assert [file.size_bytes for file in (await listed("edit")).files] == [len(OWN)]
        for read in (listed, downloaded):
            for role, volume in (("view", f"{OWN}_db"), ("admin", f"{FOREIGN}_db")):
                with pytest.raises(PermissionDenied):
                    await read(role, volume)
            for snapshot_id in foreign_ids:
                with pytest.raises(NotFound):
                    await read("admin", snapshot_id=snapshot_id)
            with pytest.raises(InvalidInput):
                await read("admin", path=f"../{FOREIGN}_db/file")


async def test_only_the_volumes_that_a_member_sees_are_measured(monkeypatch):
    measured, volume_sizes = [], StorageBroker.volume_sizes

    async def recording(broker, volumes, node_id):
        measured.extend(volume.spec.name for volume in volumes)
        return await volume_sizes(broker, volumes, node_id)

    monkeypatch.setattr(StorageBroker, "volume_sizes", recording)
    async with matrix() as swarm:
        assert await swarm.clients["none"].volumes(measure=True) == []
        [summary] = await swarm.clients["view"].volumes(measure=True)
        assert measured == [summary.volume.spec.name] == [f"{OWN}_db"]


async def test_the_last_deployment_needs_the_right_to_the_history():
    async with matrix() as swarm:
        [summary] = await swarm.clients["view"].stacks()
        assert summary.last_deployment.at_ms
        await swarm.administrator.apply_objects(manifest(POD_READER))
        [summary] = await swarm.clients["none"].stacks()
        assert not summary.HasField("last_deployment")
