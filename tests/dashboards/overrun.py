"""Lets a subscriber of the stream orders lose records: overrun.py ADDRESS CA_FILE TOKEN_FILE."""

import sys

import felix

from load import SERVER_NAME

# Together several times what the stream's window and the client's buffers hold.
RECORDS = 2000
VALUE_BYTES = 50_000


def main(address: str, ca_file: str, token_file: str) -> None:
    client = felix.Client(address, ca_file=ca_file, token_file=token_file, server_name=SERVER_NAME)
    with client.subscribe("orders", on_gap=print), client.publisher("orders") as publisher:
        for _ in range(RECORDS):
            publisher.send(bytes(VALUE_BYTES))


if __name__ == "__main__":
    main(*sys.argv[1:])
