#!/bin/sh
# Cron that runs once: the same crontab on every machine, and one of them does each run. If it fails, another retries.
#
#   * * * * *  cron-once.sh NAME COMMAND [ARGUMENT...]
#
# PERIOD names the run; by default it is the minute. Clocks that differ by less than half a period do no harm.
name=$1 period=${PERIOD:-$(date -u +%Y-%m-%dT%H:%M)}
shift
# -E 0: another machine is running it. Under the lock, check whether the run is done; if not, do it and record that.
exec kahuna lock "cron:$name" -E 0 -- sh -c '
	done=$1
	shift
	kahuna kv get "$done" >/dev/null 2>&1
	case $? in
	0) exit 0 ;;
	1) ;; # not done yet
	*) exit 69 ;;
	esac
	"$@" || exit
	# A node can fail during this write, and repeating it is harmless.
	record() { kahuna kv set "$done" "$KAHUNA_LOCK_OWNER" --ttl 48h >/dev/null; }
	record || record || record' sh "cron/$name/$period" "$@"
