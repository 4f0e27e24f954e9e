#!/bin/sh
# Service discovery: keeps an entry for one instance while the command runs. The entry is attached to a lease, so it goes
# when the command exits, or 10 s after its machine dies. The command outlasts an outage, and is then listed again.
#
#   register.sh SERVICE HOST:PORT COMMAND [ARGUMENT...]
#   kahuna kv list service/SERVICE/ | cut -f 2 | sort -u    # all addresses, from one snapshot
#
# The key has a random name, so that no other process writes it. With a key named for the address, a second copy of the
# instance would move the key to its own lease, and delete it by exiting.
set -e
service=$1 address=$2
shift 2
id=$(od -An -N8 -tx8 /dev/urandom)
exec kahuna lease --key "service/$service/${id##* }=$address" --ttl 10s --on-lost register -- "$@"
