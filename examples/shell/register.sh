#!/bin/sh
# Service discovery: keeps an entry for one instance while the command runs. Without renewal the entry expires after 10 s.
#
#   register.sh SERVICE HOST:PORT COMMAND [ARGUMENT...]
#   redis-cli KPREFIX service/SERVICE/                # all instances, one consistent snapshot
key=service/$1/$2 address=$2
shift 2
"$@" &
command=$!
while kill -0 $$ 2>/dev/null; do # while this script runs
	kahuna kv set "$key" "$address" --ttl 10s >/dev/null # after an error, retry before the entry expires
	sleep "${PAUSE:-3}"
done &
renewer=$!
trap 'kill $command' INT TERM
wait $command
code=$?
kill -0 $command 2>/dev/null && wait $command && code=$? # a signal ended the first wait
kill $renewer
kahuna kv del "$key" >/dev/null
exit $code
