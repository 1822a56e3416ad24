# shellcheck shell=bash
# Node.js and npm, whose cache has the application's packages. The test's client is installed beside the image.
packages nodejs
user node 1000
flags=(--loglevel=error --ignore-scripts --no-audit --no-fund --no-update-notifier)
# Debian's npm depends on several hundred packages.
npm install "${flags[@]}" --global --prefix "$PWD/usr/local" npm@10.8.2
rm -rf usr/local/lib/node_modules/npm/{docs,man}
cp "${application:?}"/source/package*.json "${scratch:?}"
npm ci "${flags[@]}" --prefix "$scratch" --cache "$PWD/root/.npm"
mv "$scratch/node_modules" "${output:?}"
# The cache is keyed by the registry's URL.
printf '%s\n' offline=true audit=false update-notifier=false "registry=$(npm config get registry)" >root/.npmrc
instructions 'CMD ["node"]'
