#!/usr/bin/env bash
# Builds the release binary and compares its IMAP service with Dovecot's. Arguments are passed to reading.py (see --help).
# Run it on an idle machine with two cores, as root (Dovecot changes users).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
make --no-print-directory release
tests/rivals/unpack >/dev/null
python3 tests/bench/reading.py --securanet "$CARGO_TARGET_DIR/release/securanet" "$@"
