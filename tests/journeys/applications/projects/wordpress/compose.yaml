# As written for `docker compose up`. Add no setting that suits SwarmPy.
services:
  web:
    image: localhost:5000/wordpress:6
    restart: always
    ports:
      - "8080:80"
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: example
    volumes:
      - html:/var/www/html
    healthcheck:
      test: [CMD, curl, -fsS, "http://localhost/wp-login.php"]
      interval: 10s
      timeout: 5s
      retries: 3
    depends_on:
      db:
        condition: service_healthy

  db:
    image: localhost:5000/mariadb:10.11
    restart: always
    environment:
      MARIADB_ROOT_PASSWORD: example
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: example
    volumes:
      - data:/var/lib/mysql
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      start_period: 10s
      interval: 10s
      timeout: 5s
      retries: 3

volumes:
  data:
  html:
