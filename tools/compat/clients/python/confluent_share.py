"""librdkafka as a share consumer for the suite in src/share_groups.rs: BOOTSTRAP GROUP TOPIC COUNT."""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer


def work(bootstrap: str, group: str, topic: str, left: int) -> None:
    config = {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(config) as consumer:
        consumer.subscribe([topic])
        while left > 0:
            for message in consumer.poll(0.5):
                number, deliveries = int(message.value()), message.delivery_count()
                if number % 10 == 3 and deliveries == 1:
                    consumer.acknowledge(message, AcknowledgeType.RELEASE)
                    continue
                consumer.acknowledge(message, AcknowledgeType.REJECT if number % 10 == 7 else AcknowledgeType.ACCEPT)
                print("settled", number, deliveries, flush=True)
                left -= 1
            for error in consumer.commit_sync().values():
                if error:
                    raise error


if __name__ == "__main__":
    work(sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4]))
