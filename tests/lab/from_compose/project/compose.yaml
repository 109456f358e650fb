# A project as it runs under Docker. docs/guides/move-from-compose.md has the override file for its move.
x-harmony-fleet:
  soak: 0s
  rollBack: true
services:
  db:
    image: ${REGISTRY}/shop/db:1
    restart: always
    volumes: ["/srv/shop-db:/var/lib/postgresql"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 5s, start_period: 2m }
  assets:
    image: ${REGISTRY}/shop/web:1
    command: [sh, -c, "echo ${VERSION} >/srv/assets/app.js"]
    volumes: ["assets:/srv/assets"]
  node-red:
    image: ${REGISTRY}/shop/node-red:1
    restart: always
    init: true
    depends_on: { db: { condition: service_healthy } }
    environment: { TILL_PASSWORD: "${TILL}" }
    volumes: ["./data:/data", "./note.txt:/etc/shop/note.txt"]
    healthcheck: { test: "wget -qO- http://127.0.0.1:1880/api/version", interval: 5s, start_period: 2m }
  web:
    image: ${REGISTRY}/shop/web:1
    restart: always
    depends_on:
      assets: { condition: service_completed_successfully }
      node-red: { condition: service_healthy }
    ports: ["8080:80"]
    volumes: ["./conf.d:/etc/nginx/conf.d:ro", "assets:/srv/assets:ro"]
volumes:
  assets:
