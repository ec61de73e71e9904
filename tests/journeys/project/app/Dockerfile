FROM localhost:5000/python:3
WORKDIR /app
COPY . .
