# Both brokers sync before they acknowledge. Millrace ignores flush.messages and must have its
# default, millrace.durability=disk.
name: rf1-synced
driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver
replicationFactor: 1

topicConfig: |
  min.insync.replicas=1
  flush.messages=1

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
