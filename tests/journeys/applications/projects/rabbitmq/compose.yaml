# As written for `docker compose up`. Add no setting that suits SwarmPy.
services:
  broker:
    image: localhost:5000/rabbitmq:3-management
    restart: always
    ports:
      - "5672:5672"
      - "8080:15672"
    volumes:
      - data:/var/lib/rabbitmq
    healthcheck:
      test: rabbitmq-diagnostics -q ping
      interval: 30s
      timeout: 30s
      retries: 3

volumes:
  data:
