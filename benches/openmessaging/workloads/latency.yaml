# Latency at a fixed rate that is far below either broker's maximum.
name: latency

topics: 1
partitionsPerTopic: 16
producersPerTopic: 1
subscriptionsPerTopic: 1
consumerPerSubscription: 1
producerRate: 5000

messageSize: 1024
useRandomizedPayloads: true
randomBytesRatio: 0.5
randomizedPayloadPoolSize: 1000

warmupDurationMinutes: 2
testDurationMinutes: 5
