"""Adapts kcat, the command-line client on librdkafka, to the protocol in ../README.md."""

import json
import os
import re
import subprocess
import sys
import threading

# kcat prints this per record; the unit separator does not occur in our records.
FORMAT = "%p\x1f%o\x1f%k\x1f%S\x1f%T\x1f%h\x1f%s\n"


# Several threads print, and print writes a line and its newline separately.
OUTPUT = threading.Lock()


def emit(event, **fields):
    with OUTPUT:
        print(json.dumps({"event": event, **fields}), flush=True)


def kcat(req, *args, **more):
    properties = json.loads(os.environ.get("CLIENT_PROPERTIES", "{}"))
    settings = [f"-X{key}={value}" for key, value in properties.items()]
    return subprocess.Popen(["kcat", "-b", req["bootstrap"], *settings, *args], **more)


def produce(req):
    args = ["-P", "-t", req["topic"], "-K", "\x1f"]
    if req.get("codec"):
        args += ["-z", req["codec"]]
    if req.get("idempotent"):
        args += ["-X", "enable.idempotence=true"]
    for i in range(req["first"], req["first"] + req["count"]):
        value = f"v{i}".ljust(req.get("size") or 0, ".")
        # Headers apply to a whole kcat invocation, so each record with headers needs its own.
        headers = ["-H", f"n=h{i}", "-H", "bin=\x01"] if req.get("headers") else []
        if headers or i == req["first"]:
            run = kcat(req, *args, *headers, stdin=subprocess.PIPE)
        if req.get("chunk") and (i - req["first"]) % req["chunk"] == 0:
            if i > req["first"]:
                # Handed to kcat; only its exit status shows whether all were acknowledged.
                run.stdin.flush()
                emit("sent")
            if not sys.stdin.readline():
                break
        run.stdin.write(f"k{i}\x1f{value}\n".encode())
        if headers:
            finish(run)
    if not req.get("headers"):
        finish(run)
    if req.get("chunk"):
        emit("sent")
    emit("done")


def transact(req: dict) -> None:
    """kcat runs one transaction: it commits at the end of its input and aborts on a signal."""
    args = ["-P", "-t", req["topic"], "-K", "\x1f", "-X", f"transactional.id={req['transactional_id']}"]
    for first in range(req["first"], req["first"] + req["count"], req["chunk"]):
        run = kcat(req, *args, stdin=subprocess.PIPE)
        run.stdin.write("".join(f"k{i}\x1fv{i}\n" for i in range(first, first + req["chunk"])).encode())
        # kcat reads whole blocks and skips empty lines.
        run.stdin.write(b"\n" * 8192)
        run.stdin.flush()
        emit("sent")
        if sys.stdin.readline().strip() == "commit":
            finish(run)
        else:
            run.terminate()
            run.stdin.close()
            run.wait()
        emit("done")


def finish(run):
    run.stdin.close()
    if run.wait():
        raise SystemExit(f"kcat exited with {run.returncode}")


def emit_line(line):
    partition, offset, key, size, timestamp, headers, value = line.rstrip("\n").split("\x1f")
    pairs = (pair.split("=", 1) for pair in headers.split(",") if pair)
    emit(
        "record",
        partition=int(partition),
        offset=int(offset),
        key=key,
        value=value.rstrip("."),
        size=int(size),
        timestamp=int(timestamp),
        headers={name: data.encode().hex() for name, data in pairs},
    )


def consume(req):
    start = "beginning" if req["from"] == "beginning" else f"s@{req['from']}"
    args = ["-C", "-t", req["topic"], "-o", start, "-u", "-f", FORMAT]
    with kcat(req, *args, stdout=subprocess.PIPE, text=True) as run:
        for _, line in zip(range(req["count"]), run.stdout):
            emit_line(line)
        run.terminate()


def member(req):
    args = ["-u", "-f", FORMAT, "-X", "auto.offset.reset=earliest"]
    if req.get("assignor"):
        args += ["-X", f"partition.assignment.strategy={req['assignor']}"]
    args += ["-G", req["group"], req["topic"]]
    run = kcat(req, *args, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def assignments():
        for line in run.stderr:
            if "rebalanced" in line and ": assigned:" in line:
                emit("assigned", partitions=sorted(map(int, re.findall(r"\[(\d+)\]", line.split(": assigned:")[1]))))
            elif "rebalanced" not in line and not line.startswith("% Waiting") and not line.startswith("% Reached"):
                sys.stderr.write(line)

    threading.Thread(target=assignments, daemon=True).start()
    threading.Thread(target=lambda: (sys.stdin.read(), run.terminate()), daemon=True).start()
    for line in run.stdout:
        emit_line(line)
    run.wait()
    emit("left")


def codecs(_req):
    # kcat itself cannot follow an incremental rebalance
    emit("codecs", codecs=["gzip", "snappy", "lz4", "zstd"], assignors=["range", "roundrobin"], idempotent=True, transactions=True)


if __name__ == "__main__":
    request = json.loads(sys.argv[1])
    globals()[request["command"]](request)
