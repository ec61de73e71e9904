# The usual stack file for Traefik on Docker Swarm.
services:
  traefik:
    image: test/traefik:1
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.network=proxy_public
      - --providers.swarm.refreshseconds=3    # the default of 15 would slow the test down
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
    ports:
      - "80:80"
      - "443:443"
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
    networks: [public]
    deploy:
      placement:
        constraints: [node.role == manager]
networks:
  public:
    driver: overlay
    attachable: true
