package differential;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.record.internal.Records;
import org.apache.kafka.common.utils.Utils;

/**
 * The responses of one broker in one case, as lines such as `/topics[t]/partitions[0]/error_code = 0`.
 *
 * {@link Responses} drops the values that a broker chooses. This class numbers them in the order in
 * which they appear, so that a member or producer id must also be the right one.
 */
final class Lines {
    /** The fields that identify an element of an array. */
    private static final List<String> KEYS = List.of(
        "name", "topic", "topic_name", "partition_index", "partition", "index", "group_id", "key", "member_id", "transactional_id",
        "producer_id", "api_key", "resource_type", "resource_name", "feature", "user", "entity_type", "source");
    /** Compared only as null, empty or present. */
    private static final Set<String> TEXTS = Set.of(
        "error_message", "batch_index_error_message", "acknowledge_error_message", "documentation", "status_detail", "cluster_id",
        "host", "log_dir");
    /** Compared only as negative or not. */
    private static final Set<String> AMOUNTS = Set.of("port", "partition_size", "total_bytes", "usable_bytes", "finalized_features_epoch");
    private static final long RECENT_MS = 600_000;

    /** The values that a script has sent itself are compared as they are. */
    private final String script;
    private final Map<String, Integer> numbers = new HashMap<>();
    private final Map<Uuid, String> topicNames = new HashMap<>();
    final Map<String, Uuid> topicIds = new HashMap<>();
    /** The first value of each field in the last response. */
    final Map<String, Object> values = new HashMap<>();

    Lines(String script) {
        this.script = script;
    }

    List<String> of(Struct response, boolean isOrdered) {
        values.clear();
        return lines("", response, isOrdered);
    }

    private List<String> lines(String field, Object value, boolean isOrdered) {
        List<String> lines = new ArrayList<>();
        if (value instanceof Struct struct) {
            Map<String, Object> fields = fieldsOf(struct);
            learnTopic(fields);
            fields.forEach((name, inside) -> lines(name, inside, isOrdered).forEach(line -> lines.add("/" + name + line)));
        } else if (value instanceof Object[] array) {
            lines.addAll(array.length == 0 ? List.of(" = []") : elements(field, array, isOrdered));
        } else if (value instanceof Records records) {
            records.batches().forEach(batch -> addBatch(batch, lines));
        } else {
            values.putIfAbsent(field, value);
            lines.add(" = " + text(field, value));
        }
        return lines;
    }

    private List<String> elements(String field, Object[] array, boolean isOrdered) {
        record Element(String key, List<String> lines) { }
        List<Element> elements = new ArrayList<>();
        for (Object value : array) {
            List<String> lines = lines(field, value, isOrdered);
            elements.add(new Element(isOrdered ? "" : keyOf(value), lines));
        }
        if (!isOrdered) {
            elements.sort(Comparator.comparing(element -> element.lines().toString()));
        }

        List<String> lines = new ArrayList<>();
        Map<String, Integer> counts = new HashMap<>();
        for (Element element : elements) {
            int count = counts.merge(element.key(), 1, Integer::sum);
            String label = element.key() + (element.key().isEmpty() || count > 1 ? "#" + count : "");
            element.lines().forEach(line -> lines.add("[" + label + "]" + line));
        }
        return lines;
    }

    private String keyOf(Object element) {
        if (!(element instanceof Struct struct)) {
            return "";
        }
        return KEYS.stream().filter(struct::hasField).map(name -> text(name, struct.get(name))).collect(Collectors.joining(","));
    }

    private static Map<String, Object> fieldsOf(Struct struct) {
        Map<String, Object> fields = new LinkedHashMap<>();
        for (BoundField field : struct.schema().fields()) {
            if (field.def.type instanceof TaggedFields tags) {
                ((Map<?, ?>) struct.get(field)).forEach((tag, value) ->
                    fields.put(tags.fields().containsKey(tag) ? tags.fields().get(tag).name : "tag " + tag, value));
            } else if (!field.def.name.equals("throttle_time_ms")) {
                fields.put(field.def.name, struct.get(field));
            }
        }
        return fields;
    }

    private void learnTopic(Map<String, Object> fields) {
        for (String field : Fields.TOPIC_NAMES) {
            if (fields.get(field) instanceof String name && !name.isEmpty()
                    && fields.get("topic_id") instanceof Uuid id && !id.equals(Uuid.ZERO_UUID)) {
                topicNames.put(id, name);
                topicIds.put(name, id);
            }
        }
    }

    private void addBatch(RecordBatch batch, List<String> lines) {
        String path = "[" + batch.baseOffset() + "]";
        lines.add(path + " = " + List.of(batch.lastOffset(), batch.magic(), batch.isValid(), batch.compressionType(),
            batch.partitionLeaderEpoch(), batch.timestampType(), text("timestamp", batch.maxTimestamp()),
            text("producer_id", batch.producerId()), batch.producerEpoch(), batch.baseSequence(), batch.isTransactional(),
            batch.isControlBatch()));
        for (Record record : batch) {
            List<String> headers = Stream.of(record.headers()).map(header -> header.key() + ":" + hex(header.value())).toList();
            lines.add(path + "[" + record.offset() + "] = "
                + List.of(text("timestamp", record.timestamp()), text("key", record.key()), text("value", record.value()), headers));
        }
    }

    private String text(String field, Object value) {
        if (value == null || value.equals("")) {
            return String.valueOf(value);
        }
        if (TEXTS.contains(field)) {
            return "<text>";
        }
        if (value instanceof Uuid id && topicNames.containsKey(id)) {
            return "<id of " + topicNames.get(id) + ">";
        }
        if (value instanceof ByteBuffer bytes) {
            return hex(Utils.toArray(bytes));
        }
        if (value instanceof Number number) {
            return text(field, number.longValue(), number.toString());
        }
        boolean isMember = field.equals("member_id") || field.equals("leader");
        return isMember && !script.contains(value.toString()) ? numbered("member", value) : value.toString();
    }

    private String text(String field, long number, String plain) {
        if (AMOUNTS.contains(field) && number >= 0) {
            return "<amount>";
        }
        // The scripts' own producer ids are larger.
        if (field.equals("producer_id") && number >= 0 && number < 1_000_000 || field.equals("session_id") && number != 0) {
            return numbered(field, number);
        }
        return Math.abs(number - System.currentTimeMillis()) < RECENT_MS ? "<now>" : plain;
    }

    private String numbered(String kind, Object value) {
        return "<" + kind + " " + numbers.computeIfAbsent(kind + value, name -> numbers.size() + 1) + ">";
    }

    private static String hex(byte[] bytes) {
        return bytes == null ? "null" : "0x" + HexFormat.of().formatHex(bytes);
    }
}
