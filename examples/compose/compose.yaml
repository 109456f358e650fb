# A broker, a reader of a serial meter, and a status page. docs/guides/compose.md converts it.
services:
  broker:
    image: eclipse-mosquitto:2
    restart: unless-stopped
    volumes:
      - ./mosquitto.conf:/mosquitto/config/mosquitto.conf:ro
      - messages:/mosquitto/data
    healthcheck:
      test: mosquitto_pub -t health -n
      interval: 10s

  meter:
    image: registry.example/site/meter:${METER_VERSION:-1.4}
    restart: unless-stopped
    depends_on:
      broker: { condition: service_healthy }
    devices:
      - /dev/ttyUSB0
    environment:
      BROKER_URL: mqtt://broker:1883
      UPLOAD_TOKEN: only-for-development

  page:
    image: nginx:1.28
    restart: unless-stopped
    ports:
      - 80:80

volumes:
  messages:
