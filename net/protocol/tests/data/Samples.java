// Prints rows for golden.tsv: bodies with random field values, written by Kafka's own serializers.
//
//     java -cp 'KAFKA_LIBS/*' Samples.java API_KEY...

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.*;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.*;

public class Samples {
    static final ObjectMapper JSON = new ObjectMapper().enable(JsonParser.Feature.ALLOW_COMMENTS);
    static final JsonNodeFactory NODES = JsonNodeFactory.instance;

    final Random random;
    final short version;
    /** Whether nullable fields are null. */
    final boolean sparse;
    final Map<String, JsonNode> commonStructs = new HashMap<>();

    Samples(long seed, short version, boolean sparse) {
        this.random = new Random(seed);
        this.version = version;
        this.sparse = sparse;
    }

    public static void main(String[] keys) throws Exception {
        for (String key : keys) {
            ApiMessageType api = ApiMessageType.fromApiKey(Short.parseShort(key));
            for (short v = api.lowestSupportedVersion(); v <= api.highestSupportedVersion(false); v++) {
                for (String direction : List.of("Request", "Response")) {
                    for (boolean sparse : List.of(false, true)) {
                        String name = api.name + direction;
                        String hex = new Samples(Objects.hash(name, v, sparse), v, sparse).body(name);
                        System.out.println(key + "\t" + v + "\t" + direction.toLowerCase() + "\t" + hex);
                    }
                }
            }
        }
    }

    String body(String name) throws Exception {
        JsonNode schema = JSON.readTree(ApiKeys.class.getResourceAsStream("/common/message/" + name + ".json"));
        schema.path("commonStructs").forEach(s -> commonStructs.put(s.get("name").asText(), s));
        Message message = (Message) Class.forName("org.apache.kafka.common.message." + name + "DataJsonConverter")
            .getMethod("read", JsonNode.class, short.class).invoke(null, struct(schema), version);
        byte[] bytes = MessageUtil.byteBufferToArray(MessageUtil.toByteBufferAccessor(message, version).buffer());
        return bytes.length == 0 ? "-" : HexFormat.of().formatHex(bytes);
    }

    JsonNode struct(JsonNode owner) {
        ObjectNode out = NODES.objectNode();
        for (JsonNode field : owner.get("fields")) {
            if (!covers(field.path("versions"))) continue;
            String name = field.get("name").asText();
            boolean isNull = sparse && covers(field.path("nullableVersions"));
            out.set(Character.toLowerCase(name.charAt(0)) + name.substring(1),
                isNull ? NODES.nullNode() : value(field, field.get("type").asText()));
        }
        return out;
    }

    JsonNode value(JsonNode field, String type) {
        if (type.startsWith("[]")) {
            ArrayNode array = NODES.arrayNode();
            for (int n = sparse ? 1 : 1 + random.nextInt(2); n > 0; n--) array.add(value(field, type.substring(2)));
            return array;
        }
        return switch (type) {
            case "bool" -> NODES.booleanNode(random.nextBoolean());
            case "int8" -> NODES.numberNode(random.nextInt(128));
            case "int16" -> NODES.numberNode((short) random.nextInt());
            case "uint16" -> NODES.numberNode(random.nextInt(65536));
            case "int32" -> NODES.numberNode(random.nextInt());
            case "int64" -> NODES.numberNode(random.nextLong());
            case "float64" -> NODES.numberNode(random.nextDouble());
            case "uuid" -> NODES.textNode(new Uuid(random.nextLong(), random.nextLong()).toString());
            case "string" -> NODES.textNode(Integer.toString(random.nextInt(50_000), 36));
            case "bytes", "records" -> NODES.binaryNode(Long.toHexString(random.nextLong()).getBytes());
            default -> struct(field.has("fields") ? field : commonStructs.get(type));
        };
    }

    boolean covers(JsonNode versions) {
        String text = versions.asText();
        if (text.isEmpty() || text.equals("none")) return false;
        String[] ends = text.replace("+", "-" + Short.MAX_VALUE).split("-");
        return version >= Integer.parseInt(ends[0]) && version <= Integer.parseInt(ends[ends.length - 1]);
    }
}
