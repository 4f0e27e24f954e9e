#!/bin/sh
# Leader election: of all machines that run this, one at a time runs the command; when it dies or is cut off, another does.
#
#   leader.sh NAME COMMAND [ARGUMENT...]
#   kahuna kv get NAME                    # the leader's $LEADER_VALUE, by default its host name
#
# The lock NAME elects the leader, and the key NAME has its value while the command runs. The elections of the Go, Python
# and Node.js clients use the same lock and key, so their candidates and observers can take part.
#
# The command is stopped before its lease can end. If its machine freezes for longer, two commands can briefly act as
# leader. The command should therefore pass KAHUNA_LOCK_TOKEN with its writes, and the resource should reject smaller tokens.
name=$1
shift
while :; do
	kahuna lock "$name" --wait forever --ttl 10s -- \
		kahuna lease --key "$name=${LEADER_VALUE:-$(uname -n)}" --ttl 10s -- "$@"
	code=$?
	case $code in
	69 | 74) sleep 1 ;; # an outage has ended the leadership: campaign again
	*) exit $code ;;
	esac
done
