// Asks Kafka's own config classes whether they accept a setting, without starting a broker.
// Run it in this directory to renew boundaries.tsv and the last column of combinations.tsv:
//
//     java -cp 'KAFKA_HOME/libs/*' Verdicts.java

import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import java.util.regex.Pattern;
import kafka.server.ControllerConfigurationValidator;
import kafka.server.DynamicLogConfig;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.DynamicThreadPool;
import org.apache.kafka.storage.internals.log.LogConfig;

public class Verdicts {
    /** The file that every case starts from; kafka_verdicts.rs has the same one. */
    static final String BASE = "process.roles=broker,controller|node.id=1"
        + "|controller.quorum.bootstrap.servers=localhost:9093|controller.listener.names=CONTROLLER"
        + "|listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093";

    public static void main(String[] args) throws Exception {
        List<String> rows = new ArrayList<>();
        Set<String> dynamic = new HashSet<>();
        for (String line : Files.readAllLines(Path.of("keys.txt"))) {
            if (line.startsWith("dynamic|")) dynamic.add(line.substring("dynamic|".length()));
        }
        for (ConfigDef.ConfigKey key : new TreeMap<>(KafkaConfig.configDef().configKeys()).values()) {
            addBoundaries(rows, "file", key);
            if (dynamic.contains(key.name)) addBoundaries(rows, "node", key);
        }
        new TreeMap<>(LogConfig.configKeys()).values().forEach(key -> addBoundaries(rows, "topic", key));
        new TreeMap<>(GroupConfig.CONFIG_DEF.configKeys()).values().forEach(key -> addBoundaries(rows, "group", key));
        Files.write(Path.of("boundaries.tsv"), rows);

        rows.clear();
        for (String line : Files.readAllLines(Path.of("combinations.tsv"))) {
            String[] cells = line.split("\t");
            rows.add(String.join("\t", cells[0], cells[1], cells[2], verdict(cells[0], cells[1], cells[2])));
        }
        Files.write(Path.of("combinations.tsv"), rows);
    }

    /** One row: the scope, the key, the values that are accepted, and those that are rejected. */
    static void addBoundaries(List<String> rows, String scope, ConfigDef.ConfigKey key) {
        List<String> accepted = new ArrayList<>(), rejected = new ArrayList<>();
        for (String value : boundaries(key)) {
            (verdict(scope, "-", key.name + "=" + value).equals("OK") ? accepted : rejected).add(value);
        }
        if (accepted.isEmpty() && rejected.isEmpty()) return;
        rows.add(String.join("\t", scope, key.name, cell(accepted), cell(rejected)));
    }

    static String cell(List<String> values) {
        return values.isEmpty() ? "-" : String.join(" ", values);
    }

    static List<String> boundaries(ConfigDef.ConfigKey key) {
        int bits;
        switch (key.type) {
            case SHORT -> bits = 15;
            case INT -> bits = 31;
            case LONG -> bits = 63;
            case DOUBLE -> { return List.of("-0.1", "0", "0.5", "1", "1.1", "NaN", "Infinity"); }
            default -> { return List.of(); }
        }
        BigInteger limit = BigInteger.ONE.shiftLeft(bits);
        Set<BigInteger> values = new TreeSet<>(List.of(limit.negate(), limit.subtract(BigInteger.ONE), limit));
        List<String> edges = new ArrayList<>(List.of("-1", "0"));
        Pattern.compile("-?\\d+").matcher(String.valueOf(key.validator)).results().forEach(n -> edges.add(n.group()));
        for (String edge : edges) {
            for (int step = -1; step <= 1; step++) values.add(new BigInteger(edge).add(BigInteger.valueOf(step)));
        }
        return values.stream().map(BigInteger::toString).toList();
    }

    /** `file` holds further lines of server.properties; `settings` is what the scope receives. */
    static String verdict(String scope, String file, String settings) {
        try {
            Properties base = properties(BASE + "|" + file + (scope.equals("file") ? "|" + settings : ""));
            KafkaConfig config = KafkaConfig.fromProps(base, false);
            switch (scope) {
                case "file" -> startLogManager(config);
                case "node", "cluster" -> alterBroker(config, base, properties(settings), scope.equals("node"));
                case "topic" -> alter(config, ConfigResource.Type.TOPIC, settings);
                default -> alter(config, ConfigResource.Type.GROUP, settings);
            }
            return "OK";
        } catch (RuntimeException e) {
            return String.valueOf(e.getMessage()).replaceAll("\\s+", " ");
        }
    }

    /** The checks of LogManager.apply, which stop a broker before it serves. */
    static void startLogManager(KafkaConfig config) {
        boolean tiered = config.remoteLogManagerConfig().isRemoteStorageSystemEnabled();
        LogConfig.validateBrokerLogConfigValues(config.extractLogConfigMap(), tiered);
        new LogConfig(config.extractLogConfigMap());
    }

    static void alterBroker(KafkaConfig config, Properties base, Properties settings, boolean perBroker) {
        config.dynamicConfig().initialize(scala.Option.empty());
        config.dynamicConfig().addBrokerReconfigurable(new DynamicLogConfig(null, null));
        config.dynamicConfig().validate(settings, perBroker);
        base.putAll(settings);
        DynamicThreadPool.validateReconfiguration(config, KafkaConfig.fromProps(base, false));
    }

    static void alter(KafkaConfig config, ConfigResource.Type type, String settings) {
        Map<String, String> values = new HashMap<>();
        properties(settings).forEach((name, value) -> values.put((String) name, (String) value));
        new ControllerConfigurationValidator(config).validate(new ConfigResource(type, "x"), values, Map.of());
    }

    static Properties properties(String pairs) {
        Properties properties = new Properties();
        for (String pair : pairs.split("\\|")) {
            String[] parts = pair.split("=", 2);
            if (parts.length == 2) properties.put(parts[0], parts[1]);
        }
        return properties;
    }
}
