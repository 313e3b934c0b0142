package differential;

import static org.apache.kafka.common.message.ApiMessageType.*;

import differential.AccessCases.Case;
import differential.Cases.Step;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Struct;

/**
 * Access REFERENCE REFERENCE_SASL TESTED TESTED_SASL: compares what two fresh brokers with an
 * authorizer allow and deny. On the first listener of each, the anonymous user is a super user. The
 * second has the PLAIN users `user0`, `user1` and so on, and `owner`, all with one password.
 *
 * Every user gets one set of {@link Rights} and sends every request of {@link AccessCases}. The run
 * fails for an advertised API without a request, and for an API whose responses never depend on the
 * rights, which would compare nothing.
 */
public final class Access {
    private static final String PASSWORD = "secret";
    private static final int USERS_AT_ONCE = 16;
    private static final int TRIES = 1200;
    private static final int PAUSE_MS = 50;

    /** APIs whose responses no ACL changes. */
    private static final Set<ApiMessageType> OPEN = EnumSet.of(API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE,
        GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY, RENEW_DELEGATION_TOKEN, EXPIRE_DELEGATION_TOKEN);
    /** Denials, errors that reveal whether a topic exists, and the resources and rights that a response shows. */
    private static final Pattern COMPARED = Pattern.compile(String.join("|",
        ".*error_code = (3|29|30|31|53|55|63|65|100)", ".*authorized_operations = .*", ".*num_partitions = .*",
        ".*/(name|topic|topic_name|group_id|transactional_id|principal_name) = (" + String.join("|",
            AccessCases.TOPIC, AccessCases.GROUP, AccessCases.TRANSACTION, AccessCases.TOKEN_OWNER) + ")",
        "/responses\\[\\]/name = doomed"));
    private static final Pattern TRANSIENT = Pattern.compile(".*error_code = (14|15|16)");

    /** One broker, and the values remembered from its responses. */
    private static final class Broker {
        final Wire admin;
        final String saslAddress;
        final Map<String, Object> known = new ConcurrentHashMap<>();

        Broker(String address, String saslAddress) {
            this.admin = new Wire(address);
            this.saslAddress = saslAddress;
        }

        Wire logIn(String user) throws IOException {
            Wire wire = new Wire(saslAddress);
            byte[] message = ("\0" + user + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
            ask(wire, new Step(SASL_HANDSHAKE, Map.of("mechanism", "PLAIN")));
            if (!ask(wire, new Step(SASL_AUTHENTICATE, Map.of("auth_bytes", message))).contains("/error_code = 0")) {
                throw new IOException(user + " cannot log in at " + saslAddress);
            }
            return wire;
        }

        List<String> ask(Wire wire, Step step) throws IOException {
            return ask(wire, step, step.api().highestSupportedVersion(false));
        }

        List<String> ask(Wire wire, Step step, short version) throws IOException {
            Struct request = Tree.build(step.api().requestSchemas()[version], step.request(),
                name -> name.equals(AccessCases.OWN_ID) ? new Uuid(2, wire.hashCode()).toString() : known.get(name));
            ByteBuffer bytes = ByteBuffer.allocate(request.sizeOf());
            request.writeTo(bytes);
            Wire.Response response = wire.exchange(step.api(), version, bytes.array());
            if (response.body() == null) {
                throw new IOException(saslAddress + ": " + step.api().name + " " + version + " " + response.otherwise());
            }
            Struct struct = step.api().responseSchemas()[version].read(response.body());
            step.keep().forEach((field, name) -> values(struct, field).filter(value -> !Uuid.ZERO_UUID.equals(value))
                .forEach(value -> known.put(name, value)));
            return Responses.lines(step.api(), struct);
        }

        /** Repeats a request until its response is as wanted. */
        List<String> await(Wire wire, Step step, short version, Predicate<List<String>> isWanted) throws Exception {
            for (int tries = 0; ; tries++) {
                List<String> response = ask(wire, step, version);
                if (isWanted.test(response)) {
                    return response;
                }
                if (tries == TRIES) {
                    throw new IOException(saslAddress + ": " + step.api().name + " keeps returning " + response);
                }
                Thread.sleep(PAUSE_MS);
            }
        }

        void await(Step step, String ending) throws Exception {
            await(admin, step, step.api().highestSupportedVersion(false), lines -> lines.stream().anyMatch(line -> line.endsWith(ending)));
        }

        void prepare(List<Rights> users) throws Exception {
            List<Map<String, ?>> creations = new ArrayList<>();
            for (int number = 0; number < users.size(); number++) {
                String user = "user" + number;
                users.get(number).acls().forEach(acl -> creations.add(acl.creation(user)));
            }
            await(new Step(CREATE_ACLS, Map.of("creations", creations)), "error_code = 0");
            try (Wire owner = logIn(AccessCases.TOKEN_OWNER)) {
                ask(owner, new Step(CREATE_DELEGATION_TOKEN, Map.of("max_lifetime_ms", -1), Map.of("hmac", "hmac")));
            }
            // Once a broker has the topic of the setup, it also has the earlier metadata.
            for (AccessCases.Setup setup : AccessCases.setup()) {
                await(setup.step(), setup.until());
            }
        }

        Set<ApiMessageType> advertised() throws IOException {
            ByteBuffer response = admin.exchange(API_VERSIONS, (short) 0, new byte[0]).body();
            Set<ApiMessageType> apis = EnumSet.noneOf(ApiMessageType.class);
            // These jars cannot encode the APIs of later releases.
            values(API_VERSIONS.responseSchemas()[0].read(response), "api_key")
                .filter(key -> org.apache.kafka.common.protocol.ApiKeys.hasId((Short) key))
                .forEach(key -> apis.add(fromApiKey((Short) key)));
            return apis;
        }

        /** The compared lines of the response. */
        Set<String> outcome(Wire wire, Case test, short version) throws Exception {
            if (test.byAdmin() != null) {
                ask(admin, test.byAdmin());
            }
            if (test.byUser() != null) {
                ask(wire, test.byUser());
            }
            List<String> response = await(wire, new Step(test.api(), test.request()), version,
                lines -> lines.stream().noneMatch(TRANSIENT.asMatchPredicate()));
            return new TreeSet<>(response.stream().filter(COMPARED.asMatchPredicate()).toList());
        }
    }

    private final Broker reference;
    private final Broker tested;
    /** By description, so that a difference is printed once with all its versions and users. */
    private final Map<String, Set<String>> failures = new TreeMap<>();
    private final Map<String, Set<String>> firstOutcomes = new HashMap<>();
    private final Set<ApiMessageType> dependOnRights = new HashSet<>();
    private int passed;

    private Access(Broker reference, Broker tested) {
        this.reference = reference;
        this.tested = tested;
    }

    public static void main(String[] args) throws Exception {
        Access run = new Access(new Broker(args[0], args[1]), new Broker(args[2], args[3]));
        List<Rights> users = Rights.all();
        run.reference.prepare(users);
        run.tested.prepare(users);
        Set<ApiMessageType> apis = run.tested.advertised();
        List<Case> cases = AccessCases.all().stream().filter(test -> apis.contains(test.api())).toList();
        ExecutorService pool = Executors.newFixedThreadPool(USERS_AT_ONCE);
        List<Future<?>> running = IntStream.range(0, users.size())
            .<Future<?>>mapToObj(number -> pool.submit(() -> run.send("user" + number, users.get(number), cases))).toList();
        pool.shutdown();
        for (Future<?> user : running) {
            user.get();
        }
        apis.stream().filter(api -> !OPEN.contains(api) && !run.dependOnRights.contains(api))
            .forEach(api -> run.failures.put(api.name, Set.of("no request of AccessCases depends on the rights")));
        run.failures.forEach((difference, where) -> System.out.println("DIFFERS " + difference + "\n    " + where));
        System.out.println(run.passed + " passed, " + run.failures.size() + " failed");
        System.exit(run.failures.isEmpty() ? 0 : 1);
    }

    private Void send(String user, Rights rights, List<Case> cases) throws Exception {
        try (Wire toReference = reference.logIn(user); Wire toTested = tested.logIn(user)) {
            for (Case test : cases) {
                for (short version : versions(test, rights)) {
                    // The users share the administrator's connection and what it prepares.
                    synchronized (test.byAdmin() == null ? toTested : test) {
                        compare(test, version, rights, reference.outcome(toReference, test, version), tested.outcome(toTested, test, version));
                    }
                }
            }
        }
        return null;
    }

    private synchronized void compare(Case test, short version, Rights rights, Set<String> expected, Set<String> got) {
        String title = test.api().name + " " + test.name();
        if (!firstOutcomes.computeIfAbsent(title + version, key -> expected).equals(expected)) {
            dependOnRights.add(test.api());
        }
        if (expected.equals(got)) {
            passed++;
            return;
        }
        String lines = String.join("\n    ", Responses.differences(List.copyOf(expected), List.copyOf(got)));
        failures.computeIfAbsent(title + "\n    " + lines, key -> new TreeSet<>()).addAll(List.of("version " + version, rights.name()));
    }

    /** The versions differ in where they report a denial, so the first and the last do for rights on single operations. */
    private static List<Short> versions(Case test, Rights rights) {
        short lowest = (short) Math.max(test.firstVersion(), test.api().lowestSupportedVersion());
        short highest = test.api().highestSupportedVersion(false);
        return Stream.iterate(lowest, version -> version <= highest, version -> (short) (version + 1))
            .filter(version -> rights.isCoarse() || version == lowest || version == highest).toList();
    }

    /** The values of the fields with this name, at any depth. */
    private static Stream<Object> values(Object value, String field) {
        if (value instanceof Struct struct) {
            return Stream.of(struct.schema().fields()).flatMap((BoundField bound) ->
                bound.def.name.equals(field) ? Stream.of(struct.get(bound)) : values(struct.get(bound), field));
        }
        return value instanceof Object[] array ? Stream.of(array).flatMap(element -> values(element, field)) : Stream.empty();
    }
}
