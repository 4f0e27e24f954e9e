#!/bin/sh
# Cron that runs once: the same crontab on every machine, and one of them does each run. If it fails, another retries.
#
#   0 3 * * *  cron-once.sh NAME COMMAND [ARGUMENT...]
#
# PERIOD names the run; by default it is the minute in which cron has started it. The other machines wait for the lock, also
# through an outage, and then find the run done or do it themselves. Runs never overlap, so one that is slow delays the next.
name=${1:?name the job} period=${PERIOD:-$(date -u +%Y-%m-%dT%H:%M)}
shift
: "${1:?give a command}"
exec kahuna lock "cron:$name" --wait forever --quiet -- sh -c '
	done=$1
	shift
	# Both requests are harmless to repeat. 69 and 74 mean that a node has failed. A long outage ends the lock, and thus this loop.
	insist() {
		while :; do
			message=$("$@" 2>&1) && return
			case $? in
			1) return 1 ;;
			69 | 74) sleep 1 ;;
			*) echo "$message" >&2 && exit 65 ;;
			esac
		done
	}
	insist kahuna kv get "$done" && exit
	"$@" || exit
	insist kahuna kv set "$done" "$KAHUNA_LOCK_OWNER" --ttl 720h' sh "cron/$name/$period" "$@"
