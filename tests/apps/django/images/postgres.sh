# shellcheck shell=bash
# PostgreSQL, which initialises an empty volume with POSTGRES_PASSWORD.
packages postgresql
rm -rf usr/lib/postgresql/*/lib/{bitcode,llvmjit*}
ln -sr usr/lib/postgresql/*/bin/* usr/local/bin/
user postgres 999 var/lib/postgresql/data run/postgresql
entrypoint <<'END'
#!/bin/sh -e
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --encoding=UTF8 --pwfile=/tmp/password
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
END
instructions 'ENV PGDATA=/var/lib/postgresql/data' 'USER postgres' 'VOLUME /var/lib/postgresql/data' 'STOPSIGNAL SIGINT' 'EXPOSE 5432' \
    'CMD ["postgres"]'
