#!/bin/sh
# Service discovery: keeps an entry for one instance while the command runs. The entry is attached to a lease, so it goes
# when the command exits, or 10 s after its machine dies. If the lease is lost, the command is stopped (exit code 74).
#
#   register.sh SERVICE HOST:PORT COMMAND [ARGUMENT...]
#   kahuna kv list service/SERVICE/                   # all instances, one consistent snapshot
service=$1 address=$2
shift 2
exec kahuna lease --key "service/$service/$address=$address" --ttl 10s -- "$@"
