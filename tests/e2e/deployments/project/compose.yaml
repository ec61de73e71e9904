# An application as written for `docker compose up`. It has health checks and no update settings.
# The tests add the routes.
x-app: &app
  build: .

services:
  migrate:
    <<: *app
    command: migrate
    depends_on:
      db: {condition: service_healthy}

  web:
    <<: *app
    command: web
    restart: unless-stopped
    expose: ["8000"]
    healthcheck:
      test: [CMD, busybox, wget, -qO-, "http://127.0.0.1:8000/health"]
      interval: 3s
      timeout: 3s
      retries: 5
    depends_on:
      migrate: {condition: service_completed_successfully}

  worker:
    <<: *app
    command: worker
    restart: unless-stopped
    depends_on:
      migrate: {condition: service_completed_successfully}

  db:
    image: postgres:test
    pull_policy: never
    restart: unless-stopped
    volumes:
      - data:/data
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1]
      interval: 5s
      retries: 10

  nginx:
    image: test/nginx:1
    pull_policy: never
    command: [-c, /nginx.conf]
    restart: unless-stopped
    configs: [{source: nginx, target: /nginx.conf}]
    depends_on: [web]

volumes:
  data:

configs:
  nginx: {file: ./nginx.conf}
