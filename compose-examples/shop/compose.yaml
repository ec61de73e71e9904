services:
  web:
    build: .
    ports: ["8000:8000"]
    environment:
      DATABASE_URL: postgres://postgres:${DB_PASSWORD}@db
    depends_on:
      db: {condition: service_healthy}
    healthcheck:
      test: wget -qO- http://127.0.0.1:8000/health
      interval: 5s
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres
      interval: 5s
      start_period: 1m
volumes:
  data:
