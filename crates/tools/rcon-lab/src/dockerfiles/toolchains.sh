# shellcheck shell=bash
# Makes the images that projects.txt and tests/apps start from. Their compilers and package managers are one script, which records
# how it was called and which files it saw, and writes that where the real program has its output.
umask 022
cp -a base toolchain
cat >toolchain/bin/tool <<'END'
#!/bin/sh -e
call="${0##*/} $*"
seen=$(echo "$call"; id; export -p; [ "$PWD" = / ] || find . -exec stat -c '%A %u:%g %N' {} + -type f -exec md5sum {} + | sort)
make() {
    for file; do
        mkdir -p "$(dirname "$file")"
        echo "$seen" >"$file"
    done
}
echo "$seen" >>/tmp/seen
for last; do :; done
case $call in
    adduser* | useradd*) echo "$last:x:10001:10001::/nonexistent:/bin/false" >>/etc/passwd ;;
    addgroup* | groupadd*) echo "$last:x:10001:" >>/etc/group ;;
    apt-get* | apk*) make /var/lib/apt/lists/index /var/cache/apt/archives/package /usr/lib/installed ;;
    'npm ci'*) make node_modules/next/cli.js node_modules/.bin/next ~/.npm/index && ln -sf ../next/cli.js node_modules/.bin/next ;;
    'npm run build') make dist/index.js .next/standalone/server.js '.next/static/[id].js' ;;
    *'pip install'*) make /usr/lib/site-packages/package.py ~/.cache/pip/index ;;
    'uv sync'*) make .venv/lib/package.py ~/.cache/uv/index && ln -sfn lib .venv/lib64 ;;
    'go mod'*) make /go/pkg/mod/module ;;
    'go build'*) test -f /go/pkg/mod/module && make /bin/server ;;
    'cargo chef prepare'*) make recipe.json ;;
    'cargo chef cook'*) make target/release/deps/library ;;
    'cargo build'*) make target/release/deps/app && ln -f target/release/deps/app target/release/app ;;
    'bundle install') make "$BUNDLE_PATH/ruby/3/gems/rails.rb" "$BUNDLE_PATH/ruby/3/cache/rails.gem" ;;
    'bundle exec'*) make tmp/cache/bootsnap public/assets/app.css ;;
    'mvn package'*) make target/app-1.jar ~/.m2/index ;;
    java*) make "$last/dependencies/BOOT-INF/lib/a.jar" "$last/application/BOOT-INF/classes/App.class" && mkdir "$last/snapshot-dependencies" ;;
    'dotnet restore'*) make obj/project.assets.json ;;
    'dotnet publish'*) make "$last/App.dll" ~/.nuget/packages/index ;;
    composer*) make vendor/autoload.php /tmp/cache/index ;;
esac
END
chmod 755 toolchain/bin/tool
for name in addgroup adduser apk apt-get bundle cargo composer dotnet go groupadd java mvn npm pip python useradd; do
    ln -sf tool "toolchain/bin/$name"
done
cp toolchain/bin/tool toolchain/uv
tar -c --numeric-owner -C toolchain . | client import -c 'ENV PATH=/usr/local/bin:/bin APP_UID=1654' -c 'CMD ["sh"]' - toolchain
for name in alpine composer debian dotnet/aspnet:9.0 dotnet/sdk:9.0 eclipse-temurin:21 golang:1.24 node node:22-alpine php python \
    python:3.13-slim ruby:3.4-slim rust:1.90 tomcat uv wordpress; do
    client tag toolchain "$name"
done
