# A job of five tasks that run to completion. A failed task is retried twice.
#   swarmpy stack deploy -c compose-examples/job.yaml job
#   swarmpy service ps job_sums
services:
  sums:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    command: ["sh", "-c", "echo sum is $$(( JOB_COMPLETION_INDEX * 1000 )); sleep 1"]
    deploy:
      mode: replicated-job
      replicas: 5
      restart_policy: {condition: on-failure, max_attempts: 2}
