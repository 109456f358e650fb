# Overrides compose.yaml, so that only the database and the broker run.
services:
  api: !reset null
  web: !reset null
