# shellcheck shell=bash
# MariaDB, which initialises an empty volume with MARIADB_DATABASE, MARIADB_USER and MARIADB_PASSWORD.
packages mariadb-server-core mariadb-client-core
user mysql 999 var/lib/mysql run/mysqld
printf '%s\n' '[mariadbd]' datadir=/var/lib/mysql skip-name-resolve >etc/mysql/my.cnf
entrypoint <<'END'
#!/bin/sh -e
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --skip-test-db --skip-name-resolve --force
    mariadbd --bootstrap <<SQL
FLUSH PRIVILEGES;
CREATE DATABASE $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
SQL
fi
exec "$@"
END
instructions 'USER mysql' 'VOLUME /var/lib/mysql' 'EXPOSE 3306' 'CMD ["mariadbd"]'
