# A broker, a reader of a serial meter, and a page with the last reading. docs/guides/compose.md converts it.
services:
  broker:
    image: ${REGISTRY:-docker.io/library}/eclipse-mosquitto:2
    restart: unless-stopped
    command: sh /mosquitto/config/start.sh
    volumes:
      - ./broker:/mosquitto/config
    secrets: [mqtt-login]
    ports:
      - 1883:1883
    healthcheck:
      test: mosquitto_pub -L "mqtt://$$(cat /run/secrets/mqtt-login)@localhost/health" -n
      interval: 5s

  meter:
    image: ${REGISTRY:-docker.io/library}/eclipse-mosquitto:2
    restart: unless-stopped
    command: sh /meter.sh
    depends_on:
      broker: { condition: service_healthy }
    devices:
      - /dev/ttyUSB0
    environment:
      MQTT_LOGIN: meter:only-for-development
    volumes:
      - ./meter.sh:/meter.sh:ro
      - ./www:/www

  page:
    image: ${REGISTRY:-docker.io/library}/nginx:1
    restart: unless-stopped
    ports:
      - 80:80
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - ./www:/www:ro

secrets:
  mqtt-login: # USER:PASSWORD
    file: ./mqtt-login
