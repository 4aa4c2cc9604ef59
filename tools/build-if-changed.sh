#!/bin/sh
# Builds, unless no source has changed since the last build: a restart of the demo does not wait for the compiler, and
# dist/ stays as it is under running processes. npm also runs this when it installs the package from a git URL.
set -eu
cd "$(dirname "$0")/.."
if [ -f dist/built ]; then
  changed="$(find src tools test package-lock.json tsconfig.json -newer dist/built | head -n 1)"
  [ -n "$changed" ] || exit 0
else
  echo 'Building KeychainDB. The first build takes about 15 seconds.' >&2
fi
npm run --silent build && exit 0
[ -d node_modules/typescript-native ] ||
  echo 'The build needs the development dependencies. In a checkout run `npm ci`; npm leaves them out with --global and a git URL: run `npm pack URL`, and install that file.' >&2
exit 1
