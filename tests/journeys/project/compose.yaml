# An ordinary application, as written for `docker compose up`. Add no setting that suits SwarmPy.
x-app: &app
  build: ./app
  environment:
    DATABASE_URL: postgresql://postgres@db/postgres?client_encoding=utf8

services:
  nginx:
    image: localhost:5000/nginx:1
    restart: always
    ports:
      - "8080:80"
    volumes:
      - ./nginx:/etc/nginx/conf.d
    depends_on:
      - web

  web:
    <<: *app
    command: python -m gunicorn --bind 0.0.0.0:8000 --threads 4 web:app
    restart: always
    volumes:
      - uploads:/uploads
    healthcheck:
      test: wget -qO- http://127.0.0.1:8000/health
      interval: 5s
      retries: 10
    depends_on:
      migrate:
        condition: service_completed_successfully

  worker:
    <<: *app
    command: python worker.py
    restart: always
    depends_on:
      migrate:
        condition: service_completed_successfully

  migrate:
    <<: *app
    command: python migrate.py
    depends_on:
      db:
        condition: service_healthy

  db:
    image: localhost:5000/postgres:1
    restart: always
    volumes:
      - data:/data
    healthcheck:
      test: pg_isready -h 127.0.0.1
      interval: 5s
      retries: 10

volumes:
  data:
  uploads:
