#!/bin/sh
# Ordered ids: prints the next invoice number, without gaps. The same order always gets the same number.
#
#   order-id.sh ORDER
#
# The order is the idempotency key, so it is safe to run again after an error.
exec kahuna seq next invoices --idem "$1"
