# A job that runs every minute, one run at a time. The last three successful runs are kept.
#   swarmpy stack deploy -c compose-examples/cron.yaml cron
#   swarmpy cronjob runs cron_date
#   swarmpy cronjob run cron_date
services:
  date:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    command: ["sh", "-c", "date; echo Hello from cron"]
    x-swarmpy:
      cron: {schedule: "* * * * *", concurrency: forbid}
      job: {backoff_limit: 2, active_deadline: 50s}
