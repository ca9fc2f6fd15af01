#!/usr/bin/env bash
# Builds the release binary and measures how long a session outlives its password in a cluster of several sites; prints a table.
# Arguments: accounts that are logged in (2000), and the round trip between sites in milliseconds (160).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
target=$CARGO_TARGET_DIR
make --no-print-directory release
cargo build --locked -p securanet-tests --bin sessions
ulimit -n "$(ulimit -Hn)"
SECURANET_BINARY="$target/release/securanet" "$target/debug/sessions" "$@"
