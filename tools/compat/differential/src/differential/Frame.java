package differential;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.message.ApiMessageType;

/** A request on the wire. The `changes` make it unusual or invalid; the scripts' README lists them. */
record Frame(ApiMessageType api, short version, byte[] body, Map<String, ?> changes) {
    private static final Set<String> CHANGES = Set.of(
        "key", "version", "header_version", "client_id", "unknown_tags", "body", "append", "cut", "size", "raw", "response_version");
    private static final byte[] NO_TAGS = {0};
    /** One field of three bytes with the tag 99. */
    private static final byte[] UNKNOWN_TAG = {1, 99, 3, 7, 7, 7};

    Frame {
        if (!CHANGES.containsAll(changes.keySet())) {
            throw new IllegalArgumentException("unknown change of a frame in " + changes);
        }
    }

    static Frame of(ApiMessageType api, short version, byte[] body) {
        return new Frame(api, version, body, Map.of());
    }

    short responseVersion() {
        return (short) number("response_version", version);
    }

    byte[] bytes(int correlationId) {
        if (changes.containsKey("raw")) {
            return hex("raw");
        }
        byte[] content = join(join(header(correlationId), changedBody()), hex("append"));
        content = Arrays.copyOf(content, content.length - number("cut", 0));
        return join(ByteBuffer.allocate(4).putInt(number("size", content.length)).array(), content);
    }

    private byte[] header(int correlationId) {
        String clientId = changes.containsKey("client_id") ? (String) changes.get("client_id") : "differential";
        byte[] name = clientId == null ? new byte[0] : clientId.getBytes(UTF_8);
        ByteBuffer header = ByteBuffer.allocate(10 + name.length);
        header.putShort((short) number("key", api.apiKey())).putShort((short) number("version", version)).putInt(correlationId);
        header.putShort((short) (clientId == null ? -1 : name.length)).put(name);

        if (number("header_version", api.requestHeaderVersion(version)) < 2) {
            return header.array();
        }
        return join(header.array(), changes.containsKey("unknown_tags") ? UNKNOWN_TAG : NO_TAGS);
    }

    private byte[] changedBody() {
        if (changes.containsKey("body")) {
            return hex("body");
        }
        // A flexible body ends with its tagged fields.
        return changes.containsKey("unknown_tags") ? join(Arrays.copyOf(body, body.length - NO_TAGS.length), UNKNOWN_TAG) : body;
    }

    private int number(String change, int otherwise) {
        return changes.get(change) instanceof Number number ? number.intValue() : otherwise;
    }

    private byte[] hex(String change) {
        return changes.containsKey(change) ? HexFormat.of().parseHex((String) changes.get(change)) : new byte[0];
    }

    private static byte[] join(byte[] first, byte[] second) {
        return ByteBuffer.allocate(first.length + second.length).put(first).put(second).array();
    }
}
