# Latency at a fixed rate while eight consumer groups each read every record.
name: fan-out

topics: 1
partitionsPerTopic: 16
producersPerTopic: 2
subscriptionsPerTopic: 8
consumerPerSubscription: 1
producerRate: 20000

messageSize: 1024
useRandomizedPayloads: true
randomBytesRatio: 0.5
randomizedPayloadPoolSize: 1000

warmupDurationMinutes: 2
testDurationMinutes: 5
