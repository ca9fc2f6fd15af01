#!/usr/bin/env bash
# cluster.sh [figures|scale] [ARGUMENTS]: builds the release binary, measures clusters and prints tables. Run it on an idle
# machine with two cores.
#
#   cluster.sh                     everything
#   cluster.sh [figures] ARGUMENTS failures, latency, rate and traffic of three sites
#   cluster.sh scale [ARGUMENTS]   capacity, account moves, long and narrow links
#
# The --help of each names its parts.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
target=$CARGO_TARGET_DIR
words=$(mktemp -d)
trap 'rm -rf "$words"' EXIT
make --no-print-directory release
cargo build --locked -p securanet-tests --bin figures --bin load
export PYTHONPATH=tests/bench

figures() {
    python3 -B -c "import sys, text; text.prepare(sys.argv[1], 8 << 20)" "$words/text" &&
        SECURANET_BINARY="$target/release/securanet" "$target/debug/figures" --text "$words/text" "$@"
}

scale() {
    python3 -B -m scale --securanet "$target/release/securanet" --load "$target/debug/load" "$@"
}

case "${1:-}" in
"")
    status=0
    figures || status=1
    scale || status=1
    exit "$status"
    ;;
figures) figures "${@:2}" ;;
scale) scale "${@:2}" ;;
-h | --help)
    figures --help
    echo
    echo "With 'scale' as the first argument:"
    scale --help
    ;;
*) figures "$@" ;;
esac
