import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A share consumer for the suite in src/share_groups.rs: BOOTSTRAP GROUP TOPIC COUNT. It also renews locks. */
public class ShareWorker {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[1],
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit", "max.poll.records", 16);
        Set<Integer> renewed = new HashSet<>();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[2]));
            for (int left = Integer.parseInt(args[3]); left > 0; ) {
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    int number = Integer.parseInt(record.value());
                    int deliveries = record.deliveryCount().orElseThrow();
                    if (number % 10 == 5 && renewed.add(number)) {
                        consumer.acknowledge(record, AcknowledgeType.RENEW);
                    } else if (number % 10 == 3 && deliveries == 1) {
                        consumer.acknowledge(record, AcknowledgeType.RELEASE);
                    } else {
                        consumer.acknowledge(record, number % 10 == 7 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
                        System.out.println("settled " + number + " " + deliveries);
                        left--;
                    }
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(cause -> { throw cause; }));
            }
        }
    }
}
