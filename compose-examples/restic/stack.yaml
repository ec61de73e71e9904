# A key-value store, and a cron job that copies its volume to an off-site restic repository.
#   export RESTIC_REPOSITORY=s3:https://s3.example.com/backups RESTIC_PASSWORD=...
#   export S3_CREDENTIALS="$(cat ~/.aws/credentials)"
#   swarmpy stack deploy -c compose-examples/restic/stack.yaml shop
#   swarmpy cronjob run shop_backup
# To restore the newest snapshot, from any machine with restic and the same credentials:
#   restic dump --host shop latest / | swarmpy volume restore --force shop_data -
services:
  store:
    image: ${KV_IMAGE:-swarmpy/hello:1}
    command: [/bin/kv]
    volumes: ["data:/data"]
  backup:
    image: ${RESTIC_IMAGE:-restic/restic}
    entrypoint: [sh, -ec]
    command:
      - |
        restic cat config >/dev/null 2>&1 || restic init
        restic backup --host shop .
        restic forget --host shop --keep-last 3 --keep-daily 7 --keep-weekly 4 --prune
    working_dir: /data
    # The volume is pinned, so the job runs on the node that has the data.
    volumes: ["data:/data:ro"]
    environment:
      RESTIC_REPOSITORY: ${RESTIC_REPOSITORY:?set it to the repository's URL}
      RESTIC_PASSWORD_FILE: /run/secrets/restic_password
      RESTIC_CACHE_DIR: /tmp/restic
      AWS_SHARED_CREDENTIALS_FILE: /run/secrets/s3_credentials
    secrets: [restic_password, s3_credentials]
    x-swarmpy:
      cron: {schedule: "${BACKUP_SCHEDULE:-30 3 * * *}", concurrency: forbid}
      job: {backoff_limit: 2, active_deadline: 6h}
volumes:
  data:
    x-swarmpy: {scope: pinned}
secrets:
  restic_password: {environment: RESTIC_PASSWORD}
  s3_credentials: {environment: S3_CREDENTIALS}
