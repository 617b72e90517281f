"""A web application whose worker processes share one store. kv_recipes(7) explains it.

    python3 bank.py                 runs the node
    gunicorn --workers 4 bank:app   runs the workers

    POST /?id=ID&from=NAME&to=NAME&amount=NUMBER   pays, once for each ID
    GET /                                          has the balances, and the number of payments
"""

import functools
import json
import os
import signal
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qsl

import libkv

NODE = os.environ.get("BANK_NODE", "127.0.0.1:7000")
KEY_FILE = "cluster.key"
CREDIT = 1000  # an account begins at 0, and may be overdrawn by this amount


def run_node() -> None:
    """Runs until SIGTERM or SIGINT. The options are right for every later start, too."""
    stop = {signal.SIGTERM, signal.SIGINT}
    signal.pthread_sigmask(signal.SIG_BLOCK, stop)
    options = libkv.Options(
        listen=NODE,
        cluster_key_file=KEY_FILE,
        create_cluster=True,
        policy=libkv.Policy(n=1, serializable=True),
    )
    with libkv.Store("data", options):
        signal.sigwait(stop)


@functools.cache
def store() -> libkv.Store:
    """Opens the client at a worker's first request. That follows the fork, also with --preload."""
    return libkv.Store(None, libkv.Options(client=True, seeds=[NODE], cluster_key_file=KEY_FILE))


def pay(receipt: bytes, payer: bytes, payee: bytes, amount: int) -> bool:
    """Returns False if the payer lacks the money. The receipt makes it safe to repeat a payment."""

    def attempt(transaction: libkv.Transaction) -> bool:
        if b"receipt/" + receipt in transaction:
            return True
        if transaction.add(b"account/" + payer, -amount) < -CREDIT:
            transaction.abort()
            return False
        transaction.add(b"account/" + payee, amount)
        transaction.add(b"payments")
        transaction.put(b"receipt/" + receipt, b"", ttl=24 * 3600)
        return True

    return store().transact(attempt)


def statement() -> dict[str, object]:
    """Returns the state of one moment, with the accounts in the order of their names."""
    with store().snapshot() as now:
        balances = {
            key.removeprefix(b"account/").decode(): int(value)
            for key, value in now.items(prefix=b"account/")
        }
        return {"balances": balances, "payments": int(now.get(b"payments", 0))}


def answer(method: str, query: dict[str, str]) -> tuple[str, object]:
    if method != "POST":
        return "200 OK", statement()
    names = [query.get(field, "").encode() for field in ("id", "from", "to")]
    amount = query.get("amount", "")
    if not (all(0 < len(name) <= 100 for name in names) and amount.isdecimal() and len(amount) < 9):
        return "400 Bad Request", "id, from and to need 1 to 100 bytes, and amount 1 to 8 digits"
    if pay(names[0], names[1], names[2], int(amount)):
        return "200 OK", "paid"
    return "409 Conflict", "the payer lacks the money"


def app(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    try:
        status, body = answer(environ["REQUEST_METHOD"], dict(parse_qsl(environ["QUERY_STRING"])))
    except (libkv.UnavailableError, libkv.UncertainError):
        status, body = "503 Service Unavailable", "repeat the request"
    start_response(status, [("Content-Type", "application/json")])
    return [json.dumps(body).encode()]


if __name__ == "__main__":
    run_node()
