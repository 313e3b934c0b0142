"""confluent-kafka (librdkafka)."""

import time

from confluent_kafka import OFFSET_BEGINNING, TIMESTAMP_NOT_AVAILABLE, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import driver


def connection(bootstrap: str) -> dict[str, object]:
    config: dict[str, object] = {"bootstrap.servers": bootstrap, **driver.properties()}
    if config.get("sasl.mechanism") == "OAUTHBEARER":
        config["oauth_cb"] = lambda token: (token, time.time() + 3600)
    return config


def create(req):
    admin = AdminClient({"bootstrap.servers": req["bootstrap"]})
    for future in admin.create_topics([NewTopic(req["topic"], num_partitions=req["partitions"])]).values():
        future.result()
    driver.emit("done")


def produce(req):
    config = connection(req["bootstrap"])
    if req.get("codec"):
        config["compression.type"] = req["codec"]
    if req.get("idempotent"):
        config["enable.idempotence"] = True
    producer, errors = Producer(config), []

    def delivered(error, _message):
        if error:
            errors.append(str(error))

    for chunk in driver.chunks(req):
        for key, value, headers, timestamp in chunk:
            when = {} if timestamp is None else {"timestamp": timestamp}
            producer.produce(req["topic"], value=value, key=key, headers=headers, on_delivery=delivered, **when)
            producer.poll(0)
        producer.flush()
        if errors:
            raise SystemExit(errors[0])
    driver.emit("done")


def transact(req: dict) -> None:
    producer = Producer({"bootstrap.servers": req["bootstrap"], "transactional.id": req["transactional_id"]})
    producer.init_transactions()
    for records in driver.transactions(req):
        producer.begin_transaction()
        for key, value, _headers, _timestamp in records:
            producer.produce(req["topic"], value=value, key=key)
        producer.flush()
        if driver.should_commit():
            producer.commit_transaction()
        else:
            producer.abort_transaction()


def emit_message(message):
    if message.error():
        raise SystemExit(str(message.error()))
    kind, timestamp = message.timestamp()
    driver.emit_record(
        message.partition(),
        message.offset(),
        message.key(),
        message.value(),
        None if kind == TIMESTAMP_NOT_AVAILABLE else timestamp,
        message.headers(),
    )


def consume(req):
    consumer = Consumer({**connection(req["bootstrap"]), "group.id": "unused", "enable.auto.commit": False})
    metadata = consumer.list_topics(req["topic"], timeout=30)
    partitions = [TopicPartition(req["topic"], p) for p in metadata.topics[req["topic"]].partitions]
    for partition in partitions:
        partition.offset = OFFSET_BEGINNING if req["from"] == "beginning" else req["from"]
    if req["from"] != "beginning":
        partitions = consumer.offsets_for_times(partitions, timeout=30)
    consumer.assign(partitions)
    left = req["count"]
    while left:
        message = consumer.poll(1.0)
        if message is not None:
            emit_message(message)
            left -= 1
    consumer.close()


def member(req):
    config = {"bootstrap.servers": req["bootstrap"], "group.id": req["group"], "auto.offset.reset": "earliest"}
    if req.get("protocol"):
        config["group.protocol"] = req["protocol"]
    if req.get("assignor"):
        config["partition.assignment.strategy"] = req["assignor"]
    ended, consumer, owned = driver.end_of_input(), Consumer(config), set()

    def assigned(_consumer, partitions):
        owned.update(p.partition for p in partitions)
        driver.emit("assigned", partitions=sorted(owned))

    def revoked(_consumer, partitions):
        owned.difference_update(p.partition for p in partitions)
        driver.emit("assigned", partitions=sorted(owned))

    consumer.subscribe([req["topic"]], on_assign=assigned, on_revoke=revoked, on_lost=revoked)
    while not ended.is_set():
        message = consumer.poll(0.1)
        if message is not None:
            emit_message(message)
    consumer.close()
    driver.emit("left")


def codecs(_req):
    # librdkafka's own set
    assignors = ["range", "roundrobin", "cooperative-sticky"]
    driver.emit("codecs", codecs=["gzip", "snappy", "lz4", "zstd"], assignors=assignors, idempotent=True, transactions=True)


if __name__ == "__main__":
    req = driver.request()
    globals()[req["command"]](req)
