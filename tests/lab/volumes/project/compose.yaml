# A till that keeps each sale in three volumes: PostgreSQL's, Redis's and the checkout of ./app.
x-harmony-fleet:
  soak: 0s
services:
  db:
    image: ${REGISTRY}/till/db:1
    restart: always
    volumes: ["db:/var/lib/postgresql"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 2m }
  redis:
    image: ${REGISTRY}/till/redis:1
    restart: always
    command: redis-server --dir /var/lib/redis --appendonly yes --appendfsync always --protected-mode no
    volumes: ["redis:/var/lib/redis"]
  migrate:
    image: ${REGISTRY}/till/db:1
    restart: "no"
    user: "1000:1000"
    command: psql -h db -U postgres -v ON_ERROR_STOP=1 --single-transaction -f /app/schema.sql
    depends_on: { db: { condition: service_healthy } }
    volumes: ["./app:/app"]
  api:
    image: ${REGISTRY}/till/python:1
    restart: always
    user: "1000:1000"
    command: python3 /app/api.py
    depends_on:
      db: { condition: service_healthy }
      redis: { condition: service_started }
      migrate: { condition: service_completed_successfully }
    ports: ["8080:8000"]
    volumes: ["./app:/app"]
volumes:
  db:
  redis:
