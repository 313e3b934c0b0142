import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A read-process-write loop: each transaction reads one partition at its group's offset, writes a
 * few records and commits the next offset. After any error a new instance fences the old one.
 */
final class Processor {
    /** Records written per transaction. */
    private static final int OUTPUT = 3;
    /** One in this many transactions is aborted. */
    private static final int ABORT_INTERVAL = 7;

    private final long process;
    /** The transactional id and the group. */
    private final String id;
    private final TopicPartition input;
    private long transactions;

    Processor(long process, int input) {
        this.process = process;
        this.id = "processor-" + process;
        this.input = new TopicPartition(Load.topic, input);
    }

    void run() throws InterruptedException {
        Properties config = Load.config();
        config.put("transactional.id", id);
        config.put("transaction.timeout.ms", "15000");
        config.put("max.block.ms", "20000");
        config.put("delivery.timeout.ms", "15000");
        while (!Load.stopped) {
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            try (var consumer = Load.consumer(id)) {
                producer.initTransactions();
                consumer.assign(List.of(input));
                while (!Load.stopped) {
                    transact(consumer, producer);
                    Thread.sleep(50);
                }
            } catch (KafkaException | IllegalStateException error) {
                System.err.println("processor " + process + " restarts: " + error);
            } finally {
                producer.close(Duration.ZERO);
            }
        }
    }

    private void transact(KafkaConsumer<byte[], byte[]> consumer, KafkaProducer<byte[], byte[]> producer) {
        ObjectNode more = Load.none().put("subscribed", true);
        ArrayNode reads = more.putArray("reads");
        long next = -1;
        for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(100))) {
            reads.addArray().add(input.toString()).add(record.offset()).add(ByteBuffer.wrap(record.value()).getLong());
            next = record.offset() + 1;
        }
        if (next >= 0) {
            more.putArray("told").addObject().putArray("committed").add(id).add(-1).add(input.toString()).add(next);
        }
        long first = (process << 32) + OUTPUT * transactions++;
        ArrayNode sends = more.putArray("sends");
        for (long value = first; value < first + OUTPUT; value++) {
            sends.addArray().add(Load.name((int) (value % Load.partitions))).add(value).addNull();
        }
        Load.Op op = Load.begin(process, "transaction", Load.now(), more);
        String outcome = "fail";
        try {
            producer.beginTransaction();
            for (long value = first; value < first + OUTPUT; value++) {
                producer.send(new ProducerRecord<>(Load.topic, (int) (value % Load.partitions), null, Load.payload(value)));
            }
            producer.flush();
            if (next >= 0) {
                producer.sendOffsetsToTransaction(Map.of(input, new OffsetAndMetadata(next)), consumer.groupMetadata());
            }
            if (transactions % ABORT_INTERVAL == 0) {
                producer.abortTransaction();
                // A new assignment continues at the committed offset.
                consumer.unsubscribe();
                consumer.assign(List.of(input));
            } else {
                outcome = "info";
                producer.commitTransaction();
                outcome = "ok";
            }
        } finally {
            op.end(outcome, more);
        }
    }
}
