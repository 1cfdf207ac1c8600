"""Insert numbered rows until killed, and print each number once PostgreSQL has acknowledged its commit."""

import itertools
import sys
import time

import psycopg

PAUSE_S = 0.05
OPTIONS = {"user": "postgres", "connect_timeout": 2, "tcp_user_timeout": 3000, "keepalives_idle": 1}


def main(address: str, first: int) -> None:
    numbers = itertools.count(first)
    while True:
        try:
            with psycopg.connect(host=address, autocommit=True, **OPTIONS) as connection:
                # A commit whose wait for the standbys was interrupted succeeds with a warning, and is not replicated.
                notices: list[object] = []
                connection.add_notice_handler(notices.append)
                for number in numbers:
                    connection.execute("INSERT INTO rows VALUES (%s)", [number])
                    if not notices:
                        print(number, flush=True)
                    notices.clear()
                    time.sleep(PAUSE_S)
        except psycopg.Error as error:  # the outcome is unknown, so the number is not used again
            print(repr(error), file=sys.stderr, flush=True)
            time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
