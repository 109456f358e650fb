# An ordinary stack, which takes no precautions: nginx looks the API up once, and the API exits without its database.
x-harmony-fleet:
  soak: 0s
services:
  db:
    image: ${REGISTRY}/shop/db:${DB_VERSION}
    restart: unless-stopped
    volumes: ["data:/var/lib/postgresql"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 10s, start_period: 2m }
  broker:
    image: ${REGISTRY}/shop/broker:1
    restart: unless-stopped
  api:
    image: ${REGISTRY}/shop/api:${API_VERSION}
    restart: unless-stopped
    depends_on: [db, broker]
  web:
    image: ${REGISTRY}/shop/web:1
    restart: unless-stopped
    depends_on: [api]
    ports: ["8080:80"]
volumes:
  data:
