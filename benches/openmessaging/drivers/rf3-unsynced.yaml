# Neither broker syncs before it acknowledges. Kafka rejects Millrace's topic key, so set
# millrace.durability=memory on the Millrace cluster first.
name: rf3-unsynced
driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver
replicationFactor: 3

topicConfig: |
  min.insync.replicas=2

commonConfig: |
  bootstrap.servers=127.0.0.1:9092

producerConfig: |
  acks=all
  enable.idempotence=true
  compression.type=none
  linger.ms=1
  batch.size=131072

# Without automatic commits the driver commits after every poll, and only Millrace syncs commits.
consumerConfig: |
  auto.offset.reset=earliest
  enable.auto.commit=true
