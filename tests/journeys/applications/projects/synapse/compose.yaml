# As written for `docker compose up`. Add no setting that suits SwarmPy.
x-synapse: &synapse
  image: localhost:5000/synapse:v1.98.0
  environment:
    SYNAPSE_CONFIG_PATH: /config/homeserver.yaml
  volumes:
    - ./homeserver.yaml:/config/homeserver.yaml:ro
    - files:/data

services:
  generate:
    <<: *synapse
    command: generate

  web:
    <<: *synapse
    restart: unless-stopped
    ports:
      - "8080:8008"
    depends_on:
      generate:
        condition: service_completed_successfully
      db:
        condition: service_healthy

  db:
    image: localhost:5000/postgres:15
    restart: unless-stopped
    environment:
      POSTGRES_USER: synapse
      POSTGRES_PASSWORD: example
      POSTGRES_INITDB_ARGS: --encoding=UTF-8 --lc-collate=C --lc-ctype=C
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: pg_isready -U synapse
      interval: 5s
      timeout: 5s
      retries: 5

volumes:
  data:
  files:
