package differential;

import static java.util.Map.entry;

import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.Function;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.Type;

/** Encodes the request of a script, with a client's usual values in the fields that it leaves out. */
final class Fields {
    static final List<String> TOPIC_NAMES = List.of("name", "topic", "topic_name");

    private static final Map<String, Integer> USUAL = Map.ofEntries(
        entry("timeout_ms", 10_000), entry("session_timeout_ms", 30_000), entry("transaction_timeout_ms", 60_000),
        entry("num_partitions", 1), entry("replication_factor", 1), entry("acks", -1), entry("endpoint_type", 1),
        entry("min_bytes", 1), entry("max_bytes", Integer.MAX_VALUE), entry("partition_max_bytes", 1 << 20),
        entry("max_records", 500), entry("batch_size", 500), entry("response_partition_limit", 2_000));
    private static final Set<String> MINUS_ONE = Set.of(
        "replica_id", "current_leader_epoch", "last_fetched_epoch", "log_start_offset", "session_epoch", "committed_leader_epoch",
        "generation_id", "generation_id_or_member_epoch", "member_epoch", "retention_time_ms", "rebalance_timeout_ms", "producer_id",
        "producer_epoch", "duration_filter");
    /** For these arrays, null means "all" or "unchanged". */
    private static final Set<String> NULL = Set.of(
        "configuration_keys", "subscribed_topic_names", "topic_partitions", "task_offsets", "task_end_offsets", "client_tags");

    private final Function<String, Uuid> idOfTopic;

    Fields(Function<String, Uuid> idOfTopic) {
        this.idOfTopic = idOfTopic;
    }

    byte[] encode(ApiMessageType api, short version, Map<String, ?> request) {
        Set<String> known = new HashSet<>();
        Stream.of(api.requestSchemas()).filter(Objects::nonNull).forEach(schema -> addPaths("", schema, known));
        checkNames("", request, known);

        Schema schema = api.requestSchemas()[version];
        Struct struct = Tree.build(schema, complete(schema, request), name -> null);
        ByteBuffer bytes = ByteBuffer.allocate(struct.sizeOf());
        struct.writeTo(bytes);
        return bytes.array();
    }

    /** Adds `PATH` for each field, and `PATH/` for each one that has fields of its own. */
    private static void addPaths(String path, Type type, Set<String> paths) {
        paths.add(path);
        if (type.arrayElementType().orElse(type) instanceof Schema schema) {
            paths.add(path + "/");
            Stream.of(schema.fields()).forEach(field -> addPaths(path + "/" + field.def.name, field.def.type, paths));
        }
    }

    /** Both brokers would agree on a request that lacks a misspelled field, and the case would test nothing. */
    private static void checkNames(String path, Object value, Set<String> known) {
        if (!known.contains(path)) {
            throw new IllegalArgumentException("no version has the field " + path);
        }
        if (value instanceof List<?> list) {
            list.forEach(element -> checkNames(path, element, known));
        } else if (value instanceof Map<?, ?> fields && known.contains(path + "/")) {
            fields.forEach((name, inside) -> checkNames(path + "/" + name, inside, known));
        }
    }

    private Map<String, Object> complete(Schema schema, Map<?, ?> given) {
        Map<String, Object> fields = new HashMap<>();
        for (BoundField field : schema.fields()) {
            String name = field.def.name;
            if (given.containsKey(name)) {
                fields.put(name, convert(field.def.type, given.get(name)));
            } else if (USUAL.containsKey(name)) {
                fields.put(name, USUAL.get(name));
            } else if (MINUS_ONE.contains(name)) {
                fields.put(name, -1);
            } else if (NULL.contains(name)) {
                fields.put(name, null);
            }
        }
        // A version that has replaced the topic's name gets its id instead.
        for (String name : TOPIC_NAMES) {
            if (schema.get(name) == null && given.get(name) instanceof String topic) {
                fields.putIfAbsent("topic_id", idOfTopic.apply(topic));
            }
        }
        return fields;
    }

    private Object convert(Type type, Object value) {
        if (value == null) {
            return null;
        }
        if (type.arrayElementType().isPresent()) {
            return ((List<?>) value).stream().map(element -> convert(type.arrayElementType().get(), element)).toList();
        }
        if (type instanceof Schema schema) {
            return complete(schema, (Map<?, ?>) value);
        }
        String kind = type.toString();
        if (kind.contains("RECORDS")) {
            return Payloads.batch((Map<?, ?>) value);
        }
        if (kind.contains("BYTES")) {
            return Payloads.bytes(value);
        }
        if (kind.contains("STRING")) {
            return value instanceof Map<?, ?> text ? "x".repeat((Integer) text.get("length")) : value.toString();
        }
        return kind.equals("UUID") && value instanceof String id ? Uuid.fromString(id) : value;
    }
}
