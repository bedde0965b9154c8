#!/bin/sh
# usage: build.sh DIR
#
# Checks the types of the clients of `bench queues`, and builds them in DIR with the job library of
# this checkout.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$1"
cd "$1"
cp "$here"/*.ts "$here"/*.json .
cp -R "$here/../../jobs/typescript/src" weir-jobs
npm ci --silent --prefer-offline --ignore-scripts --no-audit
npm exec --no -- tsc
