package differential;

import differential.Script.Case;
import differential.Script.Step;
import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType;

/** Runs the steps of one case on one broker. */
final class Player implements AutoCloseable {
    private static final Uuid NO_SUCH_ID = new Uuid(7, 7);
    private static final Pattern VARIABLE = Pattern.compile("\\$([a-z_]+)");
    private static final Pattern SUM = Pattern.compile("\\$([a-z_]+)([+-]\\d+)");
    /** A coordinator is loading or moving, or a transaction is still ending. */
    private static final Pattern TRANSIENT = Pattern.compile("error_code = (14|15|16|51)$");
    /** Kafka looks for expired transactions every 10 s. */
    private static final int RETRY_MS_MAX = 30_000;
    private static final int RETRY_PAUSE_MS = 50;
    private static final int SILENCE_MS = 400;

    /** A response that is compared. */
    record Result(String name, Step step, List<String> lines) { }

    private record Sent(Wire wire, int correlationId, Frame frame) { }

    private final String address;
    private final Case test;
    private final Lines lines;
    private final Fields fields;
    private final Map<String, Object> variables;
    private final Map<String, Wire> wires = new HashMap<>();
    private final Map<String, Sent> awaited = new HashMap<>();
    private final List<Result> results = new ArrayList<>();
    private int barriers;

    /** `unique` begins the names of the case's topics and groups. */
    Player(String address, Case test, String unique) {
        this.address = address;
        this.test = test;
        lines = new Lines(test.toString());
        fields = new Fields(name -> lines.topicIds.getOrDefault(name, NO_SUCH_ID));
        variables = new HashMap<>(test.variables());
        variables.putAll(Map.of("u", unique, "no_id", NO_SUCH_ID, "zero_id", Uuid.ZERO_UUID));
    }

    List<Result> play() throws IOException, InterruptedException {
        for (int index = 0; index < test.steps().size(); index++) {
            Step step = test.steps().get(index);
            List<Map<String, Object>> rounds = List.of(Map.of());
            for (String loop : step.has("each") ? step.options().get("each").split("; ") : new String[0]) {
                rounds = Script.combine(rounds, loop);
            }
            for (Map<String, Object> round : rounds) {
                variables.putAll(round);
                run(step, "step " + (index + 1) + " " + step.verb() + (round.isEmpty() ? "" : " " + round));
            }
        }
        return results;
    }

    private void run(Step step, String name) throws IOException, InterruptedException {
        switch (step.verb()) {
            case "topic" -> createTopic(step.argument());
            // Metadata changes are applied in order, so a usable new topic shows that the earlier ones are in force.
            case "settle" -> createTopic("barrier" + ++barriers);
            case "pause" -> Thread.sleep(Long.parseLong(step.argument()));
            case "close" -> wires.remove(step.argument()).close();
            case "await" -> finish(step, name, receive(step, awaited.remove(step.argument())));
            default -> request(step, name);
        }
    }

    private void request(Step step, String name) throws IOException, InterruptedException {
        String[] words = step.verb().split("@");
        ApiMessageType api = Script.api(words[0]);
        Object usual = api == test.api() ? test.variables().get("v") : api.highestSupportedVersion(false);
        for (int version : Script.versions(api, words.length > 1 ? words[1] : usual.toString())) {
            byte[] body = fields.encode(api, (short) version, map(step.argument()));
            Frame frame = new Frame(api, (short) version, body, map(step.options().getOrDefault("frame", "")));
            if (step.has("later")) {
                awaited.put(step.options().get("later"), send(step, frame));
            } else {
                finish(step, name + " in version " + version, exchange(step, frame));
            }
        }
    }

    private List<String> exchange(Step step, Frame frame) throws IOException, InterruptedException {
        Predicate<String> isWanted = Pattern.compile(substitute(step.options().getOrDefault("until", ""))).asPredicate();
        long deadline = System.currentTimeMillis() + RETRY_MS_MAX;
        while (true) {
            List<String> response = receive(step, send(step, frame));
            boolean isTransient = !step.has("once") && response.stream().anyMatch(TRANSIENT.asPredicate());
            if (!isTransient && (!step.has("until") || response.stream().anyMatch(isWanted))) {
                return response;
            }
            if (System.currentTimeMillis() > deadline) {
                throw new IllegalStateException(step.verb() + " " + step.options() + " still gets " + response);
            }
            Thread.sleep(RETRY_PAUSE_MS);
        }
    }

    private Sent send(Step step, Frame frame) throws IOException {
        Wire wire = wires.computeIfAbsent(step.options().getOrDefault("on", "main"), name -> new Wire(address));
        return new Sent(wire, wire.send(frame), frame);
    }

    private List<String> receive(Step step, Sent sent) throws IOException {
        ApiMessageType api = sent.frame().api();
        short version = sent.frame().responseVersion();
        int timeoutMs = step.has("silent") ? SILENCE_MS : Wire.TIMEOUT_MS;
        Wire.Response response = sent.wire().receive(sent.correlationId(), api.responseHeaderVersion(version), timeoutMs);
        if (response.body() == null) {
            if (response != Wire.CLOSED && !step.has("silent")) {
                throw new IllegalStateException(step.verb() + " " + step.argument() + ": " + response.otherwise());
            }
            return List.of(response.otherwise());
        }
        List<String> read = lines.of(api.responseSchemas()[version].read(response.body()), step.has("ordered"));
        if (response.body().hasRemaining()) {
            throw new IllegalStateException("the response to " + api.name + " has trailing bytes: " + read);
        }
        return read;
    }

    private void finish(Step step, String name, List<String> response) {
        for (String pair : step.has("keep") ? step.options().get("keep").split("; ") : new String[0]) {
            String[] words = pair.split(" as ");
            if (!lines.values.containsKey(words[0])) {
                throw new IllegalStateException(name + " has no " + words[0] + ": " + response);
            }
            variables.put(words[1], lines.values.get(words[0]));
        }
        if (step.has("quiet")) {
            return;
        }
        Predicate<String> isSelected = Pattern.compile(substitute(step.options().getOrDefault("only", ""))).asPredicate();
        Predicate<String> isIgnored = Pattern.compile(substitute(step.options().getOrDefault("ignore", "(?!)"))).asPredicate();
        // The lack of a response is always compared.
        Predicate<String> isCompared = line -> !line.startsWith("/") || isSelected.test(line) && !isIgnored.test(line);
        results.add(new Result(name, step, response.stream().filter(isCompared).toList()));
    }

    /** Takes `NAME [PARTITIONS [CONFIGS]]`, and waits until every partition is served. */
    private void createTopic(String argument) throws IOException, InterruptedException {
        String[] words = argument.split(" ", 3);
        String name = variables.get("u") + "-" + words[0];
        int partitions = words.length > 1 ? Integer.parseInt(words[1]) : 1;
        List<Map<String, ?>> configs = new ArrayList<>();
        map(words.length > 2 ? words[2] : "").forEach((key, value) -> configs.add(Map.of("name", key, "value", value)));
        Map<String, ?> topic = Map.of("name", name, "num_partitions", partitions, "configs", configs);
        succeed(ApiMessageType.CREATE_TOPICS, Map.of("topics", List.of(topic)));
        variables.put(words[0], name);
        variables.put(words[0] + "_id", lines.topicIds.get(name));

        for (int partition = 0; partition < partitions; partition++) {
            Map<String, ?> start = Map.of("partition_index", partition, "timestamp", -2);
            succeed(ApiMessageType.LIST_OFFSETS, Map.of("topics", List.of(Map.of("name", name, "partitions", List.of(start)))));
        }
    }

    private void succeed(ApiMessageType api, Map<String, ?> request) throws IOException, InterruptedException {
        short version = api.highestSupportedVersion(false);
        Step step = new Step(api.name, "", Map.of("on", "setup", "until", "error_code = 0$"));
        exchange(step, Frame.of(api, version, fields.encode(api, version, request)));
    }

    @SuppressWarnings("unchecked")
    private Map<String, ?> map(String yaml) {
        return (Map<String, ?>) resolve(Script.value(yaml));
    }

    /** Replaces the variables. The key `with` names a map, or a list of maps, that supplies further fields. */
    private Object resolve(Object value) {
        if (value instanceof List<?> list) {
            return list.stream().map(this::resolve).toList();
        }
        if (value instanceof Map<?, ?> given) {
            Map<Object, Object> resolved = new LinkedHashMap<>();
            Object bases = given.containsKey("with") ? resolve(given.get("with")) : List.of();
            (bases instanceof List<?> list ? list : List.of(bases)).forEach(base -> resolved.putAll((Map<?, ?>) base));
            given.forEach((name, inside) -> resolved.put(name, resolve(inside)));
            resolved.remove("with");
            return resolved;
        }
        if (!(value instanceof String text)) {
            return value;
        }
        Matcher sum = SUM.matcher(text);
        if (sum.matches() && variable(sum.group(1)) instanceof Number number) {
            return number.longValue() + Long.parseLong(sum.group(2));
        }
        return VARIABLE.matcher(text).matches() ? variable(text.substring(1)) : substitute(text);
    }

    private String substitute(String text) {
        return VARIABLE.matcher(text).replaceAll(name -> Matcher.quoteReplacement(String.valueOf(variable(name.group(1)))));
    }

    private Object variable(String name) {
        if (!variables.containsKey(name)) {
            throw new IllegalArgumentException("unknown variable $" + name);
        }
        return resolve(variables.get(name));
    }

    /** Deletes the case's topics, so that the brokers stay small. */
    @Override
    public void close() throws IOException {
        for (Wire wire : wires.values()) {
            wire.close();
        }
        List<String> own = lines.topicIds.keySet().stream().filter(name -> name.startsWith((String) variables.get("u"))).toList();
        try (Wire wire = new Wire(address)) {
            short version = 5;
            wire.exchange(ApiMessageType.DELETE_TOPICS, version, fields.encode(ApiMessageType.DELETE_TOPICS, version, Map.of("topic_names", own)));
        }
    }
}
