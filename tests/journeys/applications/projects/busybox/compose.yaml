# A small form of a web server and its database, with checks that fail within seconds.
x-base: &base
  image: localhost:5000/busybox
  init: true
  restart: always
  stop_grace_period: 1s

x-timing: &timing
  interval: 1s
  timeout: 2s
  retries: 3

services:
  web:
    <<: *base
    command: httpd -f -h /www
    ports:
      - "8080:80"
    environment:
      DB_HOST: db
      RELEASE: 1
    volumes:
      - ./web.sh:/www/cgi-bin/index.cgi:ro
    healthcheck:
      <<: *timing
      test: [CMD, wget, -qO-, "http://127.0.0.1/"]
    depends_on:
      db:
        condition: service_healthy

  db:
    <<: *base
    command: /start.sh
    environment:
      SECONDS_PER_TABLE: 0
    volumes:
      - ./db-start.sh:/start.sh:ro
      - ./db.sh:/www/cgi-bin/index.cgi:ro
      - data:/data
    healthcheck:
      <<: *timing
      test: wget -qO- http://127.0.0.1/

volumes:
  data:
