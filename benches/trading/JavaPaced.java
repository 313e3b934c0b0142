// Writes keyed records at a fixed rate over TLS and reads them back, until it is killed. Both clients
// have Kafka's defaults. The consumer has no group, so it commits no offsets.
//
//     java JavaPaced.java BOOTSTRAP CA_FILE TOPIC PARTITIONS PER_SECOND BYTES

import java.time.Duration;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.LongSerializer;

public class JavaPaced {
    public static void main(String[] words) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));

        Map<String, Object> settings = Map.of(
            "bootstrap.servers", words[0],
            "security.protocol", "SSL",
            "ssl.truststore.type", "PEM",
            "ssl.truststore.location", words[1]);
        String topic = words[2];
        int partitions = Integer.parseInt(words[3]);
        long perSecond = Long.parseLong(words[4]);
        byte[] value = new byte[Integer.parseInt(words[5])];
        new Random(1).nextBytes(value);

        new Thread(() -> runConsumerLoop(settings, topic, partitions)).start();
        var producer = new KafkaProducer<>(settings, new LongSerializer(), new ByteArraySerializer());
        // The first send waits for the connections, and would leave a burst of late records.
        producer.send(new ProducerRecord<>(topic, -1L, value)).get();

        long beginNs = System.nanoTime();
        for (long number = 0; ; number++) {
            LockSupport.parkNanos(beginNs + number * 1_000_000_000L / perSecond - System.nanoTime());
            producer.send(new ProducerRecord<>(topic, number, value), (metadata, error) -> {
                if (error != null) fail(error);
            });
        }
    }

    private static void runConsumerLoop(Map<String, Object> settings, String topic, int partitions) {
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var assigned = IntStream.range(0, partitions).mapToObj(index -> new TopicPartition(topic, index)).toList();
        consumer.assign(assigned);
        assigned.forEach(partition -> consumer.seek(partition, 0));

        while (true) consumer.poll(Duration.ofSeconds(1));
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
