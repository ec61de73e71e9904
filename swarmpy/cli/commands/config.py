"""`swarmpy config`: manages configs, which services use as files or environment variables."""

from swarmpy import SyncClient
from swarmpy.cli.config_secret import FileResource, add_commands
from swarmpy.cli.lazy import group_app
from swarmpy.core.model.file_versions import sizes
from swarmpy.pb.objects_pb2 import Config

app = group_app("Manage configs.\n\nCONFIG is an ID, a unique ID prefix or a name.")

add_commands(
    app,
    FileResource[Config](
        name="config",
        create=SyncClient.create_config,
        update=SyncClient.update_config,
        get=SyncClient.config,
        list_all=SyncClient.configs,
        remove=SyncClient.remove_config,
        key_sizes=lambda config: sizes(config.spec),
        inspect_note="Use --format json or yaml to display the whole config, including its data.",
    ),
)
