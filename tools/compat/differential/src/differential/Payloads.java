package differential;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.zip.CRC32C;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Assignment;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor.Subscription;
import org.apache.kafka.clients.consumer.internals.ConsumerProtocol;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.utils.Utils;

/** The record batches and byte strings that the scripts describe. */
final class Payloads {
    private Payloads() { }

    /** The same for both brokers, and far enough in the past to differ from a time that a broker sets. */
    private static final long TIME = System.currentTimeMillis() - 3_600_000;
    private static final Set<String> BATCH_KEYS = Set.of(
        "count", "each", "list", "codec", "magic", "producer", "epoch", "sequence", "transactional", "bad_crc");

    private static final int CRC_AT = 17;
    private static final int ATTRIBUTES_AT = 21;
    private static final int PRODUCER_AT = 43;
    private static final int TRANSACTIONAL = 0x10;

    static byte[] bytes(Object value) {
        if (!(value instanceof Map<?, ?> described)) {
            return value == null ? null : value.toString().getBytes(UTF_8);
        }
        Map.Entry<?, ?> entry = described.entrySet().iterator().next();
        String argument = entry.getValue().toString();
        return switch (entry.getKey().toString()) {
            case "hex" -> HexFormat.of().parseHex(argument);
            case "zeros" -> new byte[Integer.parseInt(argument)];
            case "noise" -> noise(Integer.parseInt(argument));
            case "subscription" -> Utils.toArray(ConsumerProtocol.serializeSubscription(new Subscription(List.of(argument)), (short) 1));
            case "assignment" -> Utils.toArray(ConsumerProtocol.serializeAssignment(
                new Assignment(List.of(new TopicPartition(argument, 0), new TopicPartition(argument, 1))), (short) 0));
            default -> throw new IllegalArgumentException("unknown bytes " + value);
        };
    }

    private static byte[] noise(int length) {
        byte[] bytes = new byte[length];
        new Random(0).nextBytes(bytes);
        return bytes;
    }

    static byte[] batch(Map<?, ?> batch) {
        if (!BATCH_KEYS.containsAll(batch.keySet())) {
            throw new IllegalArgumentException("unknown key in the batch " + batch);
        }
        List<SimpleRecord> records = new ArrayList<>();
        if (batch.get("list") instanceof List<?> listed) {
            listed.forEach(fields -> records.add(record((Map<?, ?>) fields, records.size())));
        } else {
            Map<?, ?> fields = batch.get("each") instanceof Map<?, ?> each ? each : Map.of();
            while (records.size() < number(batch, "count", 1)) {
                records.add(record(fields, records.size()));
            }
        }
        Compression codec = Compression.of(batch.get("codec") instanceof String name ? name : "none").build();
        byte magic = (byte) number(batch, "magic", 2);
        byte[] bytes = Utils.toArray(MemoryRecords.withRecords(magic, codec, records.toArray(SimpleRecord[]::new)).buffer());

        if (batch.containsKey("producer")) {
            setProducer(ByteBuffer.wrap(bytes), batch);
        }
        if (batch.containsKey("bad_crc")) {
            bytes[CRC_AT] ^= 1;
        }
        return bytes;
    }

    /** Kafka's builder would reject invalid epochs. */
    private static void setProducer(ByteBuffer bytes, Map<?, ?> batch) {
        bytes.position(PRODUCER_AT).putLong(number(batch, "producer", -1));
        bytes.putShort((short) number(batch, "epoch", 0)).putInt((int) number(batch, "sequence", 0));
        if (Boolean.TRUE.equals(batch.get("transactional"))) {
            bytes.putShort(ATTRIBUTES_AT, (short) (bytes.getShort(ATTRIBUTES_AT) | TRANSACTIONAL));
        }

        CRC32C crc = new CRC32C();
        crc.update(bytes.position(ATTRIBUTES_AT));
        bytes.putInt(CRC_AT, (int) crc.getValue());
    }

    private static SimpleRecord record(Map<?, ?> fields, int index) {
        List<?> pairs = fields.get("headers") instanceof List<?> given ? given : List.of();
        Header[] headers = pairs.stream().map(pair -> (List<?>) pair)
            .map(pair -> new RecordHeader((String) pair.get(0), bytes(pair.get(1)))).toArray(Header[]::new);
        byte[] key = bytes(fields.containsKey("key") ? fields.get("key") : "k" + index);
        byte[] value = bytes(fields.containsKey("value") ? fields.get("value") : "value " + index);
        return new SimpleRecord(number(fields, "time", TIME + index), key, value, headers);
    }

    private static long number(Map<?, ?> fields, String name, long otherwise) {
        return fields.containsKey(name) ? ((Number) fields.get(name)).longValue() : otherwise;
    }
}
