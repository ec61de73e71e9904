"""`swarmpy secret`: manages secrets, which services use as files or environment variables."""

from functools import partial

from swarmpy import SyncClient
from swarmpy.cli.config_secret import FileResource, add_commands
from swarmpy.cli.flags import unsupported
from swarmpy.cli.lazy import group_app
from swarmpy.pb.objects_pb2 import Secret

app = group_app(
    "Manage secrets.\n\nSECRET is an ID, a unique ID prefix or a name. "
    "Only the tasks that use a secret can read its data."
)

add_commands(
    app,
    FileResource[Secret](
        name="secret",
        create=SyncClient.create_secret,
        update=SyncClient.update_secret,
        update_to_empty=partial(SyncClient.update_secret, allow_empty_secrets=True),
        get=SyncClient.secret,
        list_all=SyncClient.secrets,
        remove=SyncClient.remove_secret,
        key_sizes=lambda secret: dict(secret.sizes),
        unsupported_flags=(unsupported.SECRET_DRIVER,),
        inspect_note="The data is never displayed.",
    ),
)
