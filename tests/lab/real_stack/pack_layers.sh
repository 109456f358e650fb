#!/bin/sh
# Packs a base layer, and a layer for each service, from the Debian packages that are extracted in ./root into ./layers.
# A layer has only its programs and the libraries that they load, so that a device unpacks it in seconds.
set -eu
mkdir layers
: >base.list
cd root

# Prints the given paths, and the shared libraries that the programs among them load.
with_libraries() {
  printf '%s\n' "$@"
  find -L "$@" -type f \( -perm -100 -o -name '*.so' \) -exec chroot . ldd {} + 2>/dev/null |
    sed -n 's|.*[[:space:]]/\([^ ]*\) (0x.*|\1|p'
}

# Usage: pack LAYER PATH...
pack() {
  layer=$1
  shift
  paths=$(with_libraries "$@" | sort -u | comm -23 - ../base.list)
  echo "$paths" >"../$layer.list"
  tar --create --dereference --numeric-owner --file "../layers/$layer.tar" --files-from "../$layer.list"
}

cat >etc/passwd <<END
root:x:0:0::/:/bin/sh
postgres:x:999:999::/var/lib/postgresql:/bin/sh
nobody:x:65534:65534::/:/bin/sh
END
printf '%s\n' root:x:0: postgres:x:999: nogroup:x:65534: >etc/group
install -d -m 1777 tmp
install -d -o 999 -g 999 var/lib/postgresql
install -d -o 65534 -g 65534 var/lib/redis
install -d usr/local/bin var/lib/nginx
chroot . /bin/busybox --install /usr/local/bin
ln -f bin/busybox bin/sh
find usr/lib/python3* usr/share/zoneinfo -xtype l -delete
rm -r usr/share/postgresql/15/man
# The import leaves bytecode behind, which the API would otherwise compile at each start.
chroot . python3 -c 'import encodings.idna, http.server, paho.mqtt.publish, pathlib, psycopg2, signal'

postgres=usr/lib/postgresql/15
pack base etc/passwd etc/group tmp bin/sh usr/local/bin $postgres/bin/psql
pack db $postgres/bin/postgres $postgres/bin/initdb $postgres/bin/pg_isready $postgres/bin/pg_dump $postgres/lib/plpgsql.so \
  $postgres/lib/dict_snowball.so usr/share/postgresql/15 usr/share/zoneinfo/UTC var/lib/postgresql
pack api usr/bin/python3 usr/lib/python3*
pack web usr/sbin/nginx var/lib/nginx
pack broker usr/sbin/mosquitto
pack redis usr/bin/redis-server var/lib/redis
