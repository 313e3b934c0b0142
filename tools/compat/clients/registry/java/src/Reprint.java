import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DescriptorProtos;
import com.google.protobuf.DescriptorProtos.FileDescriptorProto;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.ExtensionRegistry;
import com.squareup.wire.schema.Location;
import com.squareup.wire.schema.internal.parser.ProtoParser;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import org.apache.avro.Schema;

/**
 * Reprint URL TYPE FOLDER: registers each schema of that type in the folder, prints it again with
 * Java's libraries, and expects a lookup of each print to find it.
 */
public final class Reprint {
    private static final Map<String, String> ENDINGS = Map.of("AVRO", ".avsc", "PROTOBUF", ".proto", "JSON", ".json");
    private static final ObjectMapper JSON = new ObjectMapper().enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS);
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    public static void main(String[] args) throws Exception {
        String url = args[0], type = args[1];
        var files = Path.of(args[2]).toFile().listFiles((folder, name) -> name.endsWith(ENDINGS.get(type)));
        if (files.length == 0) throw new AssertionError("no schemas of type " + type);
        for (var file : files) {
            String subject = url + "/subjects/" + file.getName(), text = Files.readString(file.toPath());
            int id = post(subject + "/versions", type, text).get("id").asInt();
            String served = post(subject, type, text).get("schema").asText();
            List<String> prints = new ArrayList<>();
            for (String source : List.of(text, served)) prints.addAll(prints(type, source));
            if (type.equals("PROTOBUF")) {
                prints.add(descriptor(post(subject + "?format=serialized", type, text).get("schema").asText()));
            }
            for (String print : prints) {
                if (post(subject, type, print).get("id").asInt() != id) throw new AssertionError("another id for " + print);
            }
        }
    }

    @SuppressWarnings("deprecation")
    private static List<String> prints(String type, String text) throws Exception {
        if (type.equals("AVRO")) {
            Schema schema = new Schema.Parser().setValidateDefaults(false).parse(text);
            return List.of(schema.toString(), schema.toString(true));
        }
        if (type.equals("JSON")) return List.of(JSON.readTree(text).toString());
        // Wire does not parse editions.
        if (text.startsWith("edition")) return List.of();
        return List.of(ProtoParser.Companion.parse(Location.get("default"), text).toSchema());
    }

    /** Links the descriptor, and writes it again with its custom options as known fields. */
    private static String descriptor(String base64) throws Exception {
        byte[] bytes = Base64.getDecoder().decode(base64);
        FileDescriptor[] imports = {DescriptorProtos.getDescriptor()};
        FileDescriptor file = FileDescriptor.buildFrom(FileDescriptorProto.parseFrom(bytes), imports);
        ExtensionRegistry options = ExtensionRegistry.newInstance();
        for (FieldDescriptor option : file.getExtensions()) {
            if (option.getJavaType() == FieldDescriptor.JavaType.MESSAGE) {
                options.add(option, DynamicMessage.getDefaultInstance(option.getMessageType()));
            } else {
                options.add(option);
            }
        }
        FileDescriptorProto parsed = FileDescriptorProto.parseFrom(bytes, options);
        if (parsed.toString().contains("uninterpreted_option")) throw new AssertionError("an option is lost in " + parsed);
        return Base64.getEncoder().encodeToString(parsed.toByteArray());
    }

    private static JsonNode post(String url, String type, String schema) throws Exception {
        String body = JSON.writeValueAsString(Map.of("schemaType", type, "schema", schema));
        var request = HttpRequest.newBuilder(URI.create(url)).header("Content-Type", "application/json");
        var response = HTTP.send(request.POST(HttpRequest.BodyPublishers.ofString(body)).build(), HttpResponse.BodyHandlers.ofString());
        if (response.statusCode() != 200) throw new AssertionError(url + ": " + response.body() + " for " + schema);
        return JSON.readTree(response.body());
    }
}
