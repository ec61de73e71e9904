# An ordinary project: a database, a migration, a web server and a worker.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 1s}
services:
  db:
    <<: *image
    hostname: dbhost
    container_name: shop-store
    ports: ["127.0.0.1:5432:5432"]
    command: [sh, -c, "echo db >>/data/order; exec hello"]
    environment: {GREETING: db, PORT: 5432}
    volumes: ["data:/data"]
    healthcheck: {test: "timeout 2 wget -qO- db:5432", interval: 1s, start_period: 30s}
  migrate:
    <<: *image
    command: [sh, -c, "wget -qO- db:5432 && echo migrate >>/data/order"]
    volumes: ["data:/data"]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *image
    command: [sh, -c, "echo web >>/data/order; exec hello"]
    env_file: web.env
    environment: [GREETING=web, "RELEASE=${RELEASE}"]
    ports: ["8080:80"]
    links: ["db:database"]
    secrets: [password]
    volumes: ["data:/data", "./static:/static:ro", "./uploads:/uploads", /cache]
    depends_on: {migrate: {condition: service_completed_successfully}}
    restart: unless-stopped
volumes: {data: {}}
secrets: {password: {file: password.txt}}
---
- in: "@host"
  run: mkdir static; echo page >static/index; echo secret >password.txt; echo A=b >web.env
- up: {RELEASE: "1"}
- {in: "@client", run: "get $HOST:8080 | cut -d' ' -f1", prints: web}
- {in: web, run: cat /data/order, prints: db migrate web}
- {in: web, run: "for n in db dbhost database shop-store shop-db-1; do get $n:5432 | cut -d' ' -f3; done", prints: "dbhost, dbhost, dbhost, dbhost, dbhost,"}
- {in: "@host", run: "get 127.0.0.1:5432 | cut -d' ' -f1; get $HOST:5432 || echo closed; ls -d uploads", prints: db closed uploads}
- {in: web, run: "env | grep -v ^HOSTNAME= | sort", prints: A=b GREETING=web HOME=/ PATH=/bin PWD=/ RELEASE=1 SHLVL=1 VERSION=1}
- {in: web, run: "hostname | grep -cE '^[0-9a-f]{12}$'", prints: "1"}
- {in: web, run: "cat /run/secrets/password /static/index; touch /static/new || echo read-only", prints: secret page read-only}
- {in: web, run: "echo kept >/cache/file; echo lost >/tmp/file; cat /cache/file /tmp/file", prints: kept lost}
- up: {RELEASE: "2"}
- {in: web, run: "echo $RELEASE; cat /cache/file /tmp/file", prints: 2 kept}
- {in: "@host", run: "docker volume ls -q | grep data", prints: shop_data}
