import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Writes each value of the input with the number of earlier values, which a state store counts,
 * under exactly_once_v2. Arguments: bootstrap servers, input topic, output topic, state directory.
 */
public final class RunningCount {
    public static void main(String[] args) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        settings.put("application.id", "running-count");
        settings.put("state.dir", args[3]);
        settings.put("processing.guarantee", "exactly_once_v2");
        // The killed process leaves the group sooner.
        settings.put("session.timeout.ms", 6000);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache, every input has an output.
        settings.put("statestore.cache.max.bytes", 0);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(args[1])
            // Slow enough that a kill finds an open transaction.
            .peek((key, value) -> LockSupport.parkNanos(1_000_000))
            .groupByKey()
            .aggregate(() -> "none -1", (key, value, last) -> value + " " + (Long.parseLong(last.split(" ")[1]) + 1),
                Materialized.as("counts"))
            .toStream()
            .to(args[2]);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }
}
