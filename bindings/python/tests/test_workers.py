"""Worker processes that share one node as its clients, while they are killed or replaced."""

import http.client
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from importlib.util import find_spec
from pathlib import Path
from threading import Event

from fixtures import Case, child_environment, free_addresses

EXAMPLES = Path(__file__).resolve().parents[1] / "examples"
ACCOUNTS = [b"account/%d" % number for number in range(10)]
OPENING = 1000  # the first balance of each account
WORKERS, KILLS = 8, 16

# It prints the key of each transfer that is acknowledged. add() is not used for the balances, so
# that a missed conflict changes the total.
WORKER = """
import itertools, os, random, sys, libkv
node, name = sys.argv[1:]
store = libkv.Store(None, libkv.Options(client=True, seeds=[node], cluster_key=b"k" * 32))
accounts = list(store.keys(prefix=b"account/"))

def transfer(transaction):
    payer, payee = random.sample(accounts, 2)
    amount = random.randint(0, int(transaction[payer]))
    transaction[payer] = b"%d" % (int(transaction[payer]) - amount)
    transaction[payee] = b"%d" % (int(transaction[payee]) + amount)
    transaction[key] = b"%s %s %d" % (payer, payee, amount)

for number in itertools.count():
    key = b"ledger/%s/%d" % (name.encode(), number)
    store.transact(transfer)
    os.write(1, key + b"\\n")
"""

# Each process of gunicorn reports to the test, which then needs to wait for no fixed time.
HOOKS = """
import os

def post_worker_init(worker):
    os.write(1, b"began %d %d\\n" % (worker.ppid, worker.pid))

def child_exit(server, worker):
    os.write(1, b"ended %d %d\\n" % (worker.ppid, worker.pid))
"""


class WorkersTest(Case):
    def start(self, *arguments, **environment):
        """Starts Python in a new process group, which ends with the test."""

        def end():
            if process.returncode is None:  # otherwise its id may be in use again
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

        process = subprocess.Popen(
            [sys.executable, "-B", *arguments],
            cwd=self.top,
            env=child_environment(**environment),
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(end)
        return process

    def test_the_total_is_exact_while_workers_are_killed(self):
        def new_worker():
            return self.start("-c", WORKER, *client.seeds, str(next(names)))

        def kill(worker):
            lines = [worker.stdout.readline() for _ in range(draw.randint(1, 20))]
            worker.kill()
            self.assertEqual(worker.wait(), -signal.SIGKILL)
            acknowledged.update(b"".join(lines).split(), worker.stdout.read().split())

        client = self.serializable_node()
        store = self.open("auditor", client)
        store.update(dict.fromkeys(ACCOUNTS, b"%d" % OPENING))
        names, draw, acknowledged = itertools.count(), random.Random(1), set()
        workers = [new_worker() for _ in range(WORKERS)]
        for _ in range(KILLS):
            kill(workers.pop(0))
            workers.append(new_worker())
            self.assertEqual(sum(map(int, store.values(prefix=b"account/"))), 10 * OPENING)
        for worker in workers:
            kill(worker)

        with store.snapshot() as end:
            ledger = dict(end.items(prefix=b"ledger/"))
            balances = {key: int(value) for key, value in end.items(prefix=b"account/")}
        expected = dict.fromkeys(ACCOUNTS, OPENING)
        for payer, payee, amount in map(bytes.split, ledger.values()):
            expected[payer] -= int(amount)
            expected[payee] += int(amount)
        self.assertEqual(balances, expected)
        self.assertLessEqual(acknowledged, set(ledger))
        self.assertLessEqual(len(ledger) - len(acknowledged), WORKERS + KILLS)

    def request(self, method, query=""):
        with closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request(method, "/?" + query)
            response = connection.getresponse()
            return response.status, json.load(response)

    def pay_until(self, stop, name):
        """Returns the number of payments, and what they have added to each account."""
        draw, count, balances = random.Random(name), 0, Counter()
        while not stop.is_set() or count == 0:
            payer, payee = draw.sample("abcdefgh", 2)
            query = f"id={name}{count}&from={payer}&to={payee}&amount=1"
            for _ in range(2):  # the second one finds the receipt
                self.assertEqual(self.request("POST", query), (200, "paid"))
            balances.update({payer: -1, payee: 1})
            count += 1
        return count, balances

    def await_workers(self, gunicorn, began, ended):
        """Waits for this many reports. Returns the master of the new workers."""
        lines = [gunicorn.stdout.readline().split() for _ in range(began + ended)]
        self.assertEqual(sorted(line[0] for line in lines), [b"began"] * began + [b"ended"] * ended)
        return next((int(line[1]) for line in lines if line[0] == b"began"), None)

    def await_node(self, node):
        """Returns the first answer to a GET. Each refused one has waited for the node."""
        while (found := self.request("GET"))[0] == 503:
            self.assertIsNone(node.poll())
        return found

    @unittest.skipUnless(find_spec("gunicorn") and shutil.which("gunicorn"), "needs gunicorn")
    def test_no_request_fails_while_gunicorn_reloads_and_upgrades(self):
        node_address, self.address = free_addresses(2)
        shutil.copy(EXAMPLES / "bank.py", self.top)
        (self.top / "hooks.py").write_text(HOOKS)
        (self.top / "cluster.key").touch(0o600)
        (self.top / "cluster.key").write_text(os.urandom(32).hex())
        node = self.start("bank.py", BANK_NODE=node_address)
        gunicorn = self.start(
            shutil.which("gunicorn"), "--workers=2", f"--bind={self.address}", "--preload",
            "--config=hooks.py", "--log-level=error", "bank:app", BANK_NODE=node_address,
        )
        self.await_workers(gunicorn, began=2, ended=0)
        self.assertEqual(self.await_node(node), (200, {"balances": {}, "payments": 0}))
        stop = Event()
        with ThreadPoolExecutor() as pool:
            payers = [pool.submit(self.pay_until, stop, name) for name in "xyz"]
            try:
                gunicorn.send_signal(signal.SIGHUP)
                self.assertEqual(self.await_workers(gunicorn, began=2, ended=2), gunicorn.pid)
                self.assertEqual(sum(self.request("GET")[1]["balances"].values()), 0)
                gunicorn.send_signal(signal.SIGUSR2)
                self.assertNotEqual(self.await_workers(gunicorn, began=2, ended=0), gunicorn.pid)
                gunicorn.terminate()
                self.await_workers(gunicorn, began=0, ended=2)
            finally:
                stop.set()
        counts, changes = zip(*(payer.result() for payer in payers))
        names = sorted(set().union(*changes))
        balances = {name: sum(change[name] for change in changes) for name in names}
        expected = 200, {"balances": balances, "payments": sum(counts)}
        self.assertEqual(self.request("POST", "id=1&from=a&to=b&amount=99999")[0], 409)
        self.assertEqual(self.request("POST", "id=1&from=a&to=b&amount=-1")[0], 400)
        self.assertEqual(self.request("GET"), expected)
        self.assertEqual(list(self.request("GET")[1]["balances"]), names)

        node.terminate()  # the workers also outlast a restart of the node
        self.assertEqual(node.wait(), 0)
        node = self.start("bank.py", BANK_NODE=node_address)
        self.assertEqual(self.await_node(node), expected)
