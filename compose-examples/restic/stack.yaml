# A key-value store whose volume is backed up to a restic repository every hour.
#   swarmpy repository add offsite s3:https://s3.example.com/backups \
#     --password-file password.txt --env-file s3.env
#   swarmpy stack deploy -c compose-examples/restic/stack.yaml shop
#   swarmpy volume backup shop_data
#   swarmpy volume snapshots shop_data
services:
  store:
    image: ${KV_IMAGE:-swarmpy/hello:1}
    command: [/bin/kv]
    volumes: ["data:/data"]
volumes:
  data:
    x-swarmpy:
      backup: {schedule: "${BACKUP_SCHEDULE:-@hourly}", keep: {hourly: 24, daily: 14}}
