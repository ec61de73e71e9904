services:
  a:
    image: web
    x-swarmpy: {replace_unhealthy: false}
  b:
    image: web
    x-swarmpy: {replace_unhealthy: [5m]}
  c:
    image: web
    x-swarmpy: {replace_unhealthy: -5m}
  d:
    image: web
    x-swarmpy: {replace_unhealthy: Never}
