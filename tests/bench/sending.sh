#!/usr/bin/env bash
# Compares outbound delivery with Postfix. Arguments are passed to sending.py (see --help).
exec "$(dirname "$0")/in_network.sh" sending "$@"
