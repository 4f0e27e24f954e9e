"""A web service that outlasts the cluster's outages. It answers each request from its own copy of the feature flags.

    kahuna lease --key service/web/ID=HOST:PORT --check 'curl -fsS HOST:PORT' -- python service.py HOST PORT

kahuna lease lists the service while it answers, and lists it again after an outage or a restore.
"""

import http.server
import json
import os
import sys
import time

import kahuna


def open_flags(client: kahuna.Client) -> kahuna.Mirror:
    """Wait for the first listing. The service has no flags to serve before it."""
    while True:
        try:
            return client.mirror("flag/")
        except kahuna.UnavailableError as error:
            print("waiting for the flags:", error, file=sys.stderr)
            time.sleep(1)


def main(host: str, port: str) -> None:
    addresses = os.environ.get("KAHUNA_ADDR", "127.0.0.1:6379").split(",")
    with kahuna.Client(addresses, spread=True) as client, open_flags(client) as flags:

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                on = [entry.key for entry in flags.entries() if entry.value == b"on"]
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps({"on": on, "age": flags.age}).encode())

        http.server.ThreadingHTTPServer((host, int(port)), Handler).serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
