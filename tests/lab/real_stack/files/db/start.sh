#!/bin/sh
# Creates the database in an empty volume, and starts the server.
set -eu
if [ ! -d "$PGDATA" ]; then
  initdb --auth trust --data-checksums --encoding UTF8
  echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -h '*' -k "$PGHOST" -c jit=off
