"""Code shared by the Python programs: the request, the records and the output (see
../README.md)."""

import json
import os
import ssl
import sys
import threading
from collections.abc import Iterator
from typing import Any


def request():
    return json.loads(sys.argv[1])


def properties() -> dict[str, str]:
    """The TLS and SASL settings, with librdkafka's keys."""
    return json.loads(os.environ.get("CLIENT_PROPERTIES", "{}"))


def login() -> dict[str, object]:
    """The same as keyword arguments of kafka-python and aiokafka."""
    given = properties()
    if not given:
        return {}
    return {
        "security_protocol": given["security.protocol"],
        "ssl_context": ssl.create_default_context(cafile=given["ssl.ca.location"]),
        "sasl_mechanism": given["sasl.mechanism"],
        "sasl_plain_username": given["sasl.username"],
        "sasl_plain_password": given["sasl.password"],
    }


# Several threads print, and print writes a line and its newline separately.
OUTPUT = threading.Lock()


def emit(event, **fields):
    with OUTPUT:
        print(json.dumps({"event": event, **fields}), flush=True)


def records(req):
    """(key, value, headers, timestamp or None) of every record that `produce` sends."""
    for i in range(req["first"], req["first"] + req["count"]):
        value = f"v{i}".encode().ljust(req.get("size") or 0, b".")
        headers = [("n", f"h{i}".encode()), ("bin", b"\x00\xff")] if req.get("headers") else []
        timestamp = req["timestamp"] + i if req.get("timestamp") else None
        yield f"k{i}".encode(), value, headers, timestamp


def chunks(req):
    """Yields the records to send: all at once, or `chunk` of them per line of input."""
    everything, size = list(records(req)), req.get("chunk")
    if not size:
        yield everything
        return
    for start in range(0, len(everything), size):
        if not sys.stdin.readline():
            return
        yield everything[start : start + size]
        # The caller has waited for the chunk's acknowledgements.
        emit("sent")


def transactions(req: dict[str, Any]) -> Iterator[list[Any]]:
    """Yields the records of each transaction of `transact`."""
    everything, size = list(records(req)), req["chunk"]
    for start in range(0, len(everything), size):
        yield everything[start : start + size]
        emit("done")


def should_commit() -> bool:
    """Reports that a transaction's records are sent, and reads how it ends."""
    emit("sent")
    return sys.stdin.readline().strip() == "commit"


def isolation_level(req: dict[str, Any]) -> str:
    return "read_committed" if req.get("read_committed") else "read_uncommitted"


def emit_record(partition, offset, key, value, timestamp, headers):
    emit(
        "record",
        partition=partition,
        offset=offset,
        key=key.decode(),
        value=value.rstrip(b".").decode(),
        size=len(value),
        timestamp=timestamp,
        headers={name: data.hex() for name, data in headers or []},
    )


def end_of_input():
    """An event that is set when standard input ends."""
    ended = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), ended.set()), daemon=True).start()
    return ended
