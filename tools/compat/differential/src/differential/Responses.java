package differential;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.record.internal.Records;

/**
 * Normalizes responses to text that is equal for two brokers with the same behaviour. It masks the
 * values that each broker may choose: ids, times, addresses, the order of arrays, and the wording
 * of messages (whether a message is present, null or empty is still compared).
 */
final class Responses {
    private Responses() { }

    private static final Set<String> CHOSEN = Set.of(
        "throttle_time_ms", "host", "port", "rack", "node_id", "leader_id", "controller_id", "broker_id", "replica_nodes",
        "isr_nodes", "eligible_leader_replicas", "last_known_elr", "cluster_id", "topic_id", "member_id", "leader", "producer_id",
        "session_id", "finalized_features_epoch", "supported_features", "finalized_features", "client_host", "timestamp",
        "log_append_time_ms", "endpoints", "node_endpoints");
    private static final Set<String> BY_PRESENCE = Set.of("error_message", "message", "batch_index_error_message", "documentation");

    /** Fields masked for one API only: metadata log positions, data directories and disk space. */
    private static final Map<ApiMessageType, Set<String>> CHOSEN_IN = Map.of(
        ApiMessageType.DESCRIBE_QUORUM, Set.of("leader_epoch", "high_watermark", "log_end_offset", "last_fetch_timestamp",
            "last_caught_up_timestamp", "replica_directory_id", "listeners"),
        ApiMessageType.DESCRIBE_LOG_DIRS, Set.of("log_dir", "total_bytes", "usable_bytes"));

    /** One line per value, with its path. */
    static List<String> lines(ApiMessageType api, Struct response) {
        List<String> lines = new ArrayList<>();
        if (api == ApiMessageType.API_VERSIONS) {
            Stream.of(response.getArray("api_keys")).forEach(range -> hideNextRelease((Struct) range));
        }
        walk("", response, lines);
        Set<String> chosen = CHOSEN_IN.getOrDefault(api, Set.of());
        lines.removeIf(line -> Stream.of(line.split(" ")[0].split("[/\\[\\]]+")).anyMatch(chosen::contains));
        return lines;
    }

    /** The reference broker is Kafka 4.3, which lacks the last version of these APIs. */
    private static void hideNextRelease(Struct range) {
        int max = range.getShort("max_version");
        if (Map.of(18, 5, 42, 3).getOrDefault((int) range.getShort("api_key"), -1) == max) {
            range.set("max_version", (short) (max - 1));
        }
    }

    private static void walk(String path, Object value, List<String> lines) {
        if (value instanceof Struct struct) {
            for (BoundField field : struct.schema().fields()) {
                String name = field.def.name;
                Object inside = struct.get(field);
                if (CHOSEN.contains(name)) {
                    continue;
                }
                if (BY_PRESENCE.contains(name)) {
                    String kind = inside == null ? "null" : inside.toString().isEmpty() ? "empty" : "some";
                    lines.add(path + "/" + name + " = " + kind);
                } else {
                    walk(path + "/" + name, inside, lines);
                }
            }
        } else if (value instanceof Object[] every) {
            Object[] array = Stream.of(every).filter(element -> isCommon(path, element)).toArray();
            lines.add(path + " has " + array.length);
            sorted(array).forEach(element -> element.forEach(line -> lines.add(path + line)));
        } else if (value instanceof Map<?, ?> tagged) {
            new TreeMap<>(tagged).forEach((tag, inside) -> {
                if (!path.equals("/_tagged_fields") && (inside instanceof Struct || inside instanceof Object[])) {
                    walk(path + "#" + tag, inside, lines);
                }
            });
        } else {
            lines.add(path + " = " + plain(value));
        }
    }

    /** Ignores APIs outside the tested set and Millrace-specific configs. */
    private static boolean isCommon(String path, Object element) {
        if (path.equals("/api_keys")) {
            short key = ((Struct) element).getShort("api_key");
            return Cases.APIS.stream().anyMatch(served -> served.apiKey() == key);
        }
        return !path.endsWith("/configs") || !((Struct) element).getString("name").startsWith("millrace.");
    }

    private static List<List<String>> sorted(Object[] array) {
        List<List<String>> elements = new ArrayList<>();
        for (Object element : array) {
            List<String> lines = new ArrayList<>();
            walk("[]", element, lines);
            elements.add(lines);
        }
        elements.sort((a, b) -> String.join("\n", a).compareTo(String.join("\n", b)));
        return elements;
    }

    private static String plain(Object value) {
        if (value instanceof Uuid id) {
            return id.equals(Uuid.ZERO_UUID) ? "no id" : "an id";
        }
        if (value instanceof ByteBuffer bytes) {
            return bytes.remaining() + " bytes " + Integer.toHexString(bytes.hashCode());
        }
        if (value instanceof Records records) {
            StringBuilder text = new StringBuilder("records");
            for (RecordBatch batch : records.batches()) {
                text.append(' ').append(batch.baseOffset()).append('-').append(batch.lastOffset())
                    .append(' ').append(batch.compressionType().name);
            }
            return text.toString();
        }
        return String.valueOf(value);
    }

    /** The first few lines in which two responses differ. */
    static List<String> differences(List<String> a, List<String> b) {
        List<String> onlyA = new ArrayList<>(a);
        List<String> onlyB = new ArrayList<>(b);
        b.forEach(onlyA::remove);
        a.forEach(onlyB::remove);
        if (onlyA.isEmpty() && onlyB.isEmpty()) {
            return Collections.emptyList();
        }
        List<String> found = new ArrayList<>();
        onlyA.stream().limit(6).forEach(line -> found.add("reference: " + line));
        onlyB.stream().limit(6).forEach(line -> found.add("tested:    " + line));
        return found;
    }
}
