"""A teller of ../bank.py with Quix Streams. It takes librdkafka's settings as JSON, and the folder for its state."""

import json
import os
import sys

from quixstreams import Application, State  # type: ignore[import-not-found]
from quixstreams.kafka import ConnectionConfig  # type: ignore[import-not-found]


def entries_of(transfer: str) -> list[str]:
    number, payer, payee, amount = transfer.split()
    return [f"{number} {payer} -{amount}", f"{number} {payee} {amount}"]


def account_of(entry: str) -> str:
    return entry.split()[1]


def add_to_balance(entry: str, state: State) -> str:
    balance = state.get("balance", 0) + int(entry.split()[2])
    state.set("balance", balance)
    return str(balance)


application = Application(
    ConnectionConfig.from_librdkafka_dict(json.loads(sys.argv[1]), ignore_extras=True),
    consumer_group="bank",
    processing_guarantee="exactly-once",
    auto_offset_reset="earliest",
    state_dir=sys.argv[2],
    # These only shorten the waits for results, and for a killed teller.
    commit_interval=1,
    consumer_extra_config={"session.timeout.ms": 6000},
    producer_extra_config={"transaction.timeout.ms": 20_000},
)
as_text = {"key_serializer": "str", "value_serializer": "str"}
transfers = application.dataframe(application.topic("bank.transfers", value_deserializer="str"))
entries = transfers.apply(entries_of, expand=True).group_by(account_of, name="account")
entries = entries.to_topic(application.topic("bank.entries", **as_text))
entries.apply(add_to_balance, stateful=True).to_topic(application.topic("bank.balances", **as_text))
try:
    application.run()
except Exception as error:
    # Quix ends when a transaction fails or a rebalance is disturbed, and relies on a supervisor to start it again.
    print(f"restarting after {error.__cause__ or error!r}", flush=True)
    os.execv(sys.executable, sys.orig_argv)
