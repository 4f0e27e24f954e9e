"""A request that takes effect once, however often it is sent: charges an account, and prints the balance after that.

    kahuna kv set balance/ACCOUNT 100
    python charge.py PAYMENT ACCOUNT AMOUNT

The caller chooses the name PAYMENT, and passes the same one when it repeats the request. One transaction writes both
the balance and a receipt under that name, so a repetition finds either both or neither.
"""

import json
import os
import sys
import time

import kahuna

# A receipt must outlast the last repetition of its request.
RECEIPT_TTL = 30 * 24 * 3600


def charge(tx: kahuna.Transaction, payment: str, account: str, amount: int) -> int:
    request = {"account": account, "amount": amount}
    if stored := tx.get(f"receipt/{payment}"):
        receipt = json.loads(stored.text)
        if receipt["request"] != request:
            raise ValueError(f"payment {payment!r} was {receipt['request']}; give another charge its own name")
        return int(receipt["balance"])
    funds = tx.get(f"balance/{account}")
    balance = (int(funds.text) if funds else 0) - amount
    if balance < 0:
        raise ValueError(f"account {account!r} lacks {-balance}")
    tx.set(f"balance/{account}", balance)
    tx.set(f"receipt/{payment}", json.dumps({"request": request, "balance": balance}), ttl=RECEIPT_TTL)
    return balance


def main(payment: str, account: str, amount: str) -> None:
    if not payment or int(amount) < 1:
        sys.exit("PAYMENT must not be empty, and AMOUNT must be positive")
    with kahuna.Client(os.environ.get("KAHUNA_ADDR", "127.0.0.1:6379").split(",")) as client:
        while True:
            try:
                print(client.transaction(lambda tx: charge(tx, payment, account, int(amount))))
                return
            except (kahuna.UncertainError, kahuna.UnavailableError, kahuna.ConflictError) as error:
                print("trying again:", error, file=sys.stderr)
                time.sleep(1)
            except ValueError as error:
                sys.exit(str(error))


if __name__ == "__main__":
    main(*sys.argv[1:])
