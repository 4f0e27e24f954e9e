#!/bin/sh
# Inventory: takes N items out of stock, if there are enough. Exit code 0: reserved; 75: sold out.
#
#   kahuna kv set stock/ARTICLE 100
#   reserve.sh ARTICLE N
#
# The stock is written only if it still has the value that was read, so two callers cannot both get the last item.
# Exit code 74 means that the outcome is unknown; the Go example is safe to retry.
key=stock/$1 n=$2
while :; do
	have=$(kahuna kv get "$key") || exit
	[ "$have" -ge "$n" ] || exit 75
	kahuna kv set "$key" $((have - n)) --if-value "$have" >/dev/null 2>&1
	code=$?
	[ $code = 1 ] || exit $code # 1: the stock changed, so retry
done
