import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts the words of a few lines with Kafka Streams, using a repartition topic and a state store
 * with a changelog, and prints each count that it writes. Arguments: the bootstrap servers, the
 * state directory and the group protocol.
 */
public final class WordCount {
    private static final String LINES = "lines";
    private static final String COUNTS = "word-counts";

    public static void main(String[] args) throws Exception {
        Map<String, Object> servers = Map.of("bootstrap.servers", args[0]);
        try (Admin admin = Admin.create(servers)) {
            List<NewTopic> topics = List.of(
                new NewTopic(LINES, Optional.of(2), Optional.empty()),
                new NewTopic(COUNTS, Optional.of(1), Optional.empty()).configs(Map.of("cleanup.policy", "compact")));
            admin.createTopics(topics).all().get();
        }
        try (var producer = new KafkaProducer<>(servers, new StringSerializer(), new StringSerializer())) {
            for (String line : List.of("all streams lead to kafka", "hello kafka streams", "join kafka summit")) {
                producer.send(new ProducerRecord<>(LINES, line)).get();
            }
        }
        Properties settings = new Properties();
        settings.putAll(servers);
        settings.put("application.id", "word-count");
        settings.put("state.dir", args[1]);
        settings.put("group.protocol", args[2]);
        settings.put("commit.interval.ms", 200);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(LINES)
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .to(COUNTS, Produced.with(Serdes.String(), Serdes.Long()));
        new KafkaStreams(builder.build(), settings).start();
        Map<String, Object> fromTheStart = Map.of("bootstrap.servers", args[0], "group.id", "reader", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(fromTheStart, new StringDeserializer(), new LongDeserializer())) {
            consumer.subscribe(List.of(COUNTS));
            while (true) {
                consumer.poll(Duration.ofMillis(200)).forEach(count -> System.out.println(count.key() + " " + count.value()));
            }
        }
    }
}
