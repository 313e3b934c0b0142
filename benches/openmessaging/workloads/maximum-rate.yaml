# Throughput. The rate is out of reach, so the producers send as fast as the broker acknowledges.
name: maximum-rate

topics: 1
partitionsPerTopic: 16
producersPerTopic: 4
subscriptionsPerTopic: 1
consumerPerSubscription: 4
producerRate: 10000000

messageSize: 1024
useRandomizedPayloads: true
randomBytesRatio: 0.5
randomizedPayloadPoolSize: 1000

warmupDurationMinutes: 1
testDurationMinutes: 2
