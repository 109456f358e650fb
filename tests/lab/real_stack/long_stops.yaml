# Overrides compose.yaml, so that nginx and the API have the time to finish a payment.
services:
  api: { stop_grace_period: 2m }
  web: { stop_grace_period: 2m }
