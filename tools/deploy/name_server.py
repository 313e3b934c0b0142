"""A DNS server for IPv4 addresses (RFC 1035), so that containers resolve names as they do under an engine."""

import socket
import struct
import threading
from collections.abc import Callable

HEADER = struct.Struct("!HHHHHH")
AUTHORITATIVE_RESPONSE = 0x8580
NAME_ERROR = 3
TYPE_A = b"\x00\x01"

Lookup = Callable[[str], str | None]


def respond(query: bytes, lookup: Lookup) -> bytes:
    labels, at = [], HEADER.size
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode())
        at += 1 + length
    question, kind = query[HEADER.size : at + 5], query[at + 1 : at + 3]
    address = lookup(".".join(labels))
    answer = b""
    if address and kind == TYPE_A:
        # A pointer to the question's name; type A, class IN, not to be cached.
        answer = struct.pack("!HHHIH", 0xC000 | HEADER.size, 1, 1, 0, 4) + socket.inet_aton(address)
    flags = AUTHORITATIVE_RESPONSE | (0 if address else NAME_ERROR)
    return HEADER.pack(HEADER.unpack_from(query)[0], flags, 1, int(bool(answer)), 0, 0) + question + answer


def serve_names(address: str, lookup: Lookup) -> None:
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((address, 53))

    def serve() -> None:
        while True:
            query, client = server.recvfrom(512)
            server.sendto(respond(query, lookup), client)

    threading.Thread(target=serve, daemon=True).start()
