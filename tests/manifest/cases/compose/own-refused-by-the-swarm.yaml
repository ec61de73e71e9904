services:
  web:
    image: web
    x-swarmpy:
      ingress: {host: "https://shop.example", basic_auth: "me:plain"}
  api:
    image: api
    labels:
      traefik.http.routers.api.rule: Host(`api.example:80`)
  nightly:
    image: job
    cpuset: many
    x-swarmpy: {cron: {schedule: "0 3 * * *"}}
