"""aiokafka."""

import asyncio

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.coordinator.assignors.sticky.sticky_assignor import StickyPartitionAssignor

import driver


async def create(req):
    admin = AIOKafkaAdminClient(bootstrap_servers=req["bootstrap"])
    await admin.start()
    response = await admin.create_topics([NewTopic(req["topic"], num_partitions=req["partitions"], replication_factor=req["replicas"])])
    await admin.close()
    failed = [error for error in response.topic_errors if error[1]]
    if failed:
        raise SystemExit(str(failed))
    driver.emit("done")


async def produce(req):
    safe = {"enable_idempotence": True} if req.get("idempotent") else {}
    async with AIOKafkaProducer(
        bootstrap_servers=req["bootstrap"], compression_type=req.get("codec"), **safe, **driver.login()
    ) as producer:
        for chunk in driver.chunks(req):
            sent = [
                await producer.send(req["topic"], value=value, key=key, headers=headers, timestamp_ms=timestamp)
                for key, value, headers, timestamp in chunk
            ]
            for future in sent:
                await future
    driver.emit("done")


async def transact(req: dict) -> None:
    async with AIOKafkaProducer(
        bootstrap_servers=req["bootstrap"], transactional_id=req["transactional_id"]
    ) as producer:
        for records in driver.transactions(req):
            await producer.begin_transaction()
            for key, value, _headers, _timestamp in records:
                await producer.send_and_wait(req["topic"], value=value, key=key)
            if await asyncio.to_thread(driver.should_commit):
                await producer.commit_transaction()
            else:
                await producer.abort_transaction()


def emit_message(message):
    driver.emit_record(
        message.partition, message.offset, message.key, message.value, message.timestamp, message.headers
    )


async def consume(req):
    async with AIOKafkaConsumer(
        bootstrap_servers=req["bootstrap"], isolation_level=driver.isolation_level(req), **driver.login()
    ) as consumer:
        await consumer._client.force_metadata_update()
        partitions = [TopicPartition(req["topic"], p) for p in consumer.partitions_for_topic(req["topic"]) or ()]
        consumer.assign(partitions)
        if req["from"] == "beginning":
            await consumer.seek_to_beginning()
        else:
            found = await consumer.offsets_for_times({p: req["from"] for p in partitions})
            for partition, offset in found.items():
                if offset is None:
                    await consumer.seek_to_end(partition)
                else:
                    consumer.seek(partition, offset.offset)
        for _ in range(req["count"]):
            emit_message(await consumer.getone())


ASSIGNORS = {
    "range": RangePartitionAssignor,
    "roundrobin": RoundRobinPartitionAssignor,
    "sticky": StickyPartitionAssignor,
}


class Listener(ConsumerRebalanceListener):
    def on_partitions_revoked(self, revoked):
        pass

    def on_partitions_assigned(self, assigned):
        driver.emit("assigned", partitions=sorted(p.partition for p in assigned))


async def member(req):
    ended = driver.end_of_input()
    more = {"partition_assignment_strategy": (ASSIGNORS[req["assignor"]],)} if req.get("assignor") else {}
    consumer = AIOKafkaConsumer(
        bootstrap_servers=req["bootstrap"], group_id=req["group"], auto_offset_reset="earliest", **more
    )
    consumer.subscribe([req["topic"]], listener=Listener())
    await consumer.start()
    while not ended.is_set():
        for messages in (await consumer.getmany(timeout_ms=100)).values():
            for message in messages:
                emit_message(message)
    await consumer.stop()
    driver.emit("left")


async def codecs(_req):
    driver.emit("codecs", codecs=["gzip", "snappy", "lz4", "zstd"], assignors=list(ASSIGNORS), idempotent=True, transactions=True)


if __name__ == "__main__":
    req = driver.request()
    asyncio.run(globals()[req["command"]](req))
