package differential;

import static org.apache.kafka.common.message.ApiMessageType.*;

import differential.Cases.Step;
import differential.Tree.Ref;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;

/**
 * The requests of {@link Access}. Each reaches every authorization check of its API and, if it is
 * allowed, leaves the shared resources as they are. Most name an existing and a missing topic.
 */
final class AccessCases {
    static final String TOPIC = "topic";
    static final String GROUP = "group";
    static final String TRANSACTION = "transaction";
    static final String TOKEN_OWNER = "owner";
    /** Names an id that differs between connections. */
    static final String OWN_ID = "own id";

    private static final String ABSENT = "absent";
    private static final String MEMBER = new Uuid(1, 1).toString();
    private static final Ref TOPIC_ID = new Ref("id of topic");
    private static final Map<String, ?> PARTITION = of("partition_index", 0, "partition", 0, "current_leader_epoch", -1,
        "committed_leader_epoch", -1, "timestamp", -1, "partition_max_bytes", 1, "last_fetched_epoch", -1);

    private final List<Case> cases = new ArrayList<>();

    /** `byAdmin` and `byUser` are sent before each request, if they are not null. */
    record Case(ApiMessageType api, String name, int firstVersion, Map<String, ?> request, Step byAdmin, Step byUser) { }

    /** A request that the administrator repeats at the start until its response contains `until`. */
    record Setup(Step step, String until) { }

    private AccessCases() { }

    static List<Case> all() {
        AccessCases all = new AccessCases();
        all.partitions();
        all.topics();
        all.groups();
        all.newerGroups();
        all.transactions();
        all.cluster();
        all.security();
        return all.cases;
    }

    /** A topic, a transactional id, and a group of each type that uses the topic. */
    static List<Setup> setup() {
        String ok = "/error_code = 0";
        Map<String, ?> described = of("topics", List.of(of("name", TOPIC)));
        return List.of(
            new Setup(new Step(CREATE_TOPICS, create(TOPIC, false)), "name = " + TOPIC),
            new Setup(new Step(METADATA, described, Map.of("topic_id", "id of topic")), "partition_index = 0"),
            new Setup(new Step(FIND_COORDINATOR, of("coordinator_keys", List.of(GROUP))), ok),
            new Setup(new Step(FIND_COORDINATOR, of("key_type", 1, "coordinator_keys", List.of(TRANSACTION))), ok),
            new Setup(new Step(INIT_PRODUCER_ID, producer(TRANSACTION)), ok),
            new Setup(new Step(OFFSET_COMMIT, commit(List.of(topic(TOPIC)))), ok),
            new Setup(new Step(CONSUMER_GROUP_HEARTBEAT, join("consumers")), "partitions has 1"),
            new Setup(new Step(SHARE_GROUP_HEARTBEAT, join("sharers")), "partitions has 1"),
            new Setup(new Step(STREAMS_GROUP_HEARTBEAT, join("streams")), ok),
            new Setup(new Step(ALTER_SHARE_GROUP_OFFSETS, of("group_id", "idle", "topics", List.of(topic(TOPIC)))), "[]" + ok));
    }

    private void partitions() {
        add(PRODUCE, "plain", produce(null, MemoryRecords.withRecords(Compression.NONE, record())));
        add(PRODUCE, "transactional", produce(TRANSACTION,
            MemoryRecords.withTransactionalRecords(Compression.NONE, 77, (short) 0, 0, record())));
        for (int replica : List.of(-1, 7)) {
            add(FETCH, "replica " + replica, of("replica_id", replica, "max_bytes", 1, "session_epoch", -1, "topics", both()));
        }
        add(LIST_OFFSETS, "", of("replica_id", -1, "timeout_ms", 30000, "topics", both()));
        add(OFFSET_FOR_LEADER_EPOCH, "", of("replica_id", -1, "topics", both()));
        add(DELETE_RECORDS, "", of("timeout_ms", 30000, "topics", both()));
        add(DESCRIBE_PRODUCERS, "", of("topics", both()));
        add(INIT_PRODUCER_ID, "idempotent", producer(null));
    }

    private void topics() {
        Map<String, ?> operations = of("include_topic_authorized_operations", true, "include_cluster_authorized_operations", true);
        // The illegal name shows whether a topic would be created automatically.
        add(METADATA, "by name", of(operations, "allow_auto_topic_creation", true, "topics", List.of(of("name", TOPIC), of("name", "a b"))));
        add(METADATA, "without creation", 4, of("topics", List.of(of("name", "a b"))));
        add(METADATA, "by id", 12, of(operations, "topics", List.of(of("name", null, "topic_id", TOPIC_ID))));
        add(METADATA, "all", 1, of(operations, "topics", null));
        add(DESCRIBE_TOPIC_PARTITIONS, "by name", of("response_partition_limit", 100, "cursor", null, "topics", both()));
        add(DESCRIBE_TOPIC_PARTITIONS, "all", of("response_partition_limit", 100, "cursor", null));
        add(CREATE_TOPICS, "new", create(ABSENT, true));
        add(CREATE_TOPICS, "existing", create(TOPIC, true));
        add(CREATE_PARTITIONS, "", of("timeout_ms", 30000, "validate_only", true,
            "topics", List.of(of("name", TOPIC, "count", 2, "assignments", null), of("name", ABSENT, "count", 2, "assignments", null))));
        Step recreate = new Step(CREATE_TOPICS, create("doomed", false), Map.of("topic_id", "id of doomed"));
        cases.add(new Case(DELETE_TOPICS, "by name, then by id", 0, of("timeout_ms", 30000, "topic_names", List.of("doomed"),
            "topics", List.of(of("name", null, "topic_id", new Ref("id of doomed")))), recreate, null));
        add(DELETE_TOPICS, "missing", of("timeout_ms", 30000, "topic_names", List.of(ABSENT),
            "topics", List.of(of("name", ABSENT), of("name", null, "topic_id", new Uuid(7, 7)))));
        // Topics, groups, brokers and client metrics.
        for (List<?> resource : List.of(List.of(2, TOPIC), List.of(2, ABSENT), List.of(32, GROUP), List.of(4, ""), List.of(16, "metrics"))) {
            Map<String, ?> request = of("validate_only", true, "resources",
                List.of(of("resource_type", resource.get(0), "resource_name", resource.get(1), "configuration_keys", List.of("none"))));
            List.of(DESCRIBE_CONFIGS, ALTER_CONFIGS, INCREMENTAL_ALTER_CONFIGS).forEach(api -> add(api, resource.toString(), request));
        }
        add(LIST_CONFIG_RESOURCES, "", of("resource_types", List.of(16)));
    }

    private void groups() {
        add(FIND_COORDINATOR, "group", of("key", GROUP, "coordinator_keys", List.of(GROUP)));
        Map<String, ?> stranger = of("group_id", GROUP, "member_id", MEMBER, "members", List.of(of("member_id", MEMBER)));
        List.of(JOIN_GROUP, SYNC_GROUP, HEARTBEAT, LEAVE_GROUP).forEach(api -> add(api, "", stranger));
        add(DESCRIBE_GROUPS, "", of("include_authorized_operations", true, "groups", List.of(GROUP, ABSENT)));
        add(LIST_GROUPS, "", of());
        add(DELETE_GROUPS, "", of("groups_names", List.of(ABSENT)));
        add(OFFSET_COMMIT, "", commit(both()));
        Map<String, ?> named = of("group_id", GROUP, "member_epoch", -1, "topics", both());
        add(OFFSET_FETCH, "by name", of(named, "groups", List.of(named)));
        Map<String, ?> all = of(named, "topics", null);
        add(OFFSET_FETCH, "all", 2, of(all, "groups", List.of(all)));
        add(OFFSET_DELETE, "", of("group_id", "consumers", "topics", both()));
    }

    private void newerGroups() {
        Map.of("consumers", List.of(CONSUMER_GROUP_HEARTBEAT, CONSUMER_GROUP_DESCRIBE),
            "sharers", List.of(SHARE_GROUP_HEARTBEAT, SHARE_GROUP_DESCRIBE),
            "streams", List.of(STREAMS_GROUP_HEARTBEAT, STREAMS_GROUP_DESCRIBE)).forEach((group, apis) -> {
                // Joining a group of another type fails after the authorization.
                add(apis.get(0), "", join(group.equals("sharers") ? "consumers" : "sharers"));
                add(apis.get(1), "", of("include_authorized_operations", true, "group_ids", List.of(group, ABSENT)));
            });
        Map<String, ?> fetch = of("group_id", "sharers", "member_id", new Ref(OWN_ID), "max_bytes", 1, "max_records", 1, "batch_size", 1,
            "topics", List.of(topic(TOPIC)));
        add(SHARE_FETCH, "", fetch);
        Map<String, ?> batch = of("first_offset", 1 << 30, "last_offset", 1 << 30, "acknowledge_types", List.of(1));
        Map<String, ?> acknowledged = of("topic_id", TOPIC_ID, "partitions", List.of(of("acknowledgement_batches", List.of(batch))));
        cases.add(new Case(SHARE_ACKNOWLEDGE, "", 0, of(fetch, "share_session_epoch", 1, "topics", List.of(acknowledged)),
            null, new Step(SHARE_FETCH, fetch)));
        Map<String, ?> offsets = of("topic_name", TOPIC, "partitions", List.of(0));
        add(DESCRIBE_SHARE_GROUP_OFFSETS, "by name", of("groups", List.of(of("group_id", "idle", "topics", List.of(offsets)))));
        add(DESCRIBE_SHARE_GROUP_OFFSETS, "all", of("groups", List.of(of("group_id", "idle", "topics", null))));
        add(ALTER_SHARE_GROUP_OFFSETS, "", of("group_id", "idle", "topics", both()));
        add(DELETE_SHARE_GROUP_OFFSETS, "", of("group_id", "idle", "topics", List.of(topic(ABSENT))));
    }

    private void transactions() {
        add(FIND_COORDINATOR, "transaction", 1, of("key_type", 1, "key", TRANSACTION, "coordinator_keys", List.of(TRANSACTION)));
        add(INIT_PRODUCER_ID, "transactional", of(producer(TRANSACTION), "transaction_timeout_ms", -1));
        Map<String, ?> stranger = of("transactional_id", TRANSACTION, "producer_id", 77, "group_id", GROUP, "generation_id", -1);
        List<?> added = List.of(of("name", TOPIC, "partitions", List.of(0)), of("name", ABSENT, "partitions", List.of(0)));
        add(ADD_PARTITIONS_TO_TXN, "", of("v3_and_below_transactional_id", TRANSACTION, "v3_and_below_producer_id", 77,
            "v3_and_below_topics", added, "transactions", List.of(of(stranger, "topics", added))));
        add(ADD_OFFSETS_TO_TXN, "", stranger);
        add(END_TXN, "", stranger);
        add(TXN_OFFSET_COMMIT, "", of(stranger, "topics", both()));
        add(WRITE_TXN_MARKERS, "", of("markers", List.of(of("producer_id", 77, "topics", List.of(topic(ABSENT))))));
        add(DESCRIBE_TRANSACTIONS, "", of("transactional_ids", List.of(TRANSACTION, ABSENT)));
        add(LIST_TRANSACTIONS, "", of("duration_filter", -1));
    }

    private void cluster() {
        add(API_VERSIONS, "", of("client_software_name", "a", "client_software_version", "1"));
        add(DESCRIBE_CLUSTER, "", of("endpoint_type", 1, "include_cluster_authorized_operations", true));
        Map<String, ?> partition = of("topic", TOPIC, "name", TOPIC, "partitions", List.of(0), "partition_indexes", List.of(0));
        add(DESCRIBE_LOG_DIRS, "", of("topics", List.of(partition)));
        add(ALTER_REPLICA_LOG_DIRS, "", of("dirs", List.of(of("path", "/absent", "topics", List.of(partition)))));
        add(ELECT_LEADERS, "", of("timeout_ms", 30000, "topic_partitions", List.of(partition)));
        add(ALTER_PARTITION_REASSIGNMENTS, "", of("timeout_ms", 30000,
            "topics", List.of(of("name", TOPIC, "partitions", List.of(of("replicas", null))))));
        add(LIST_PARTITION_REASSIGNMENTS, "", of("timeout_ms", 30000, "topics", null));
        add(DESCRIBE_QUORUM, "", of("topics", List.of(topic("__cluster_metadata"))));
        add(UPDATE_FEATURES, "", of("timeout_ms", 30000, "feature_updates", List.of(of("feature", ABSENT, "upgrade_type", 1))));
        add(UNREGISTER_BROKER, "", of("broker_id", 9));
        List.of(ADD_RAFT_VOTER, REMOVE_RAFT_VOTER).forEach(api -> add(api, "", of("voter_id", -1, "timeout_ms", 30000)));
    }

    private void security() {
        Map<String, ?> acl = of("resource_type", 2, "resource_name", "", "resource_pattern_type", 3, "principal", "User:nobody",
            "host", "*", "operation", 3, "permission_type", 3);
        Map<String, ?> filter = of("resource_type_filter", 1, "pattern_type_filter", 1, "principal_filter", "User:nobody",
            "operation", 1, "permission_type", 1);
        add(CREATE_ACLS, "", of("creations", List.of(acl)));
        add(DESCRIBE_ACLS, "", filter);
        add(DELETE_ACLS, "", of("filters", List.of(filter)));
        add(DESCRIBE_CLIENT_QUOTAS, "", of());
        add(ALTER_CLIENT_QUOTAS, "", of("validate_only", true, "entries", List.of(of("entity", List.of(of("entity_type", "user"))))));
        add(DESCRIBE_USER_SCRAM_CREDENTIALS, "", of("users", List.of(of("name", ABSENT))));
        add(ALTER_USER_SCRAM_CREDENTIALS, "", of("deletions", List.of(of("name", ABSENT, "mechanism", 1))));
        add(CREATE_DELEGATION_TOKEN, "", of("owner_principal_type", "User", "owner_principal_name", "other", "max_lifetime_ms", -1));
        Map<String, ?> token = of("hmac", new Ref("hmac"), "renew_period_ms", -1, "expiry_time_period_ms", 3_600_000);
        List.of(RENEW_DELEGATION_TOKEN, EXPIRE_DELEGATION_TOKEN).forEach(api -> add(api, "", token));
        add(DESCRIBE_DELEGATION_TOKEN, "", of("owners", null));
    }

    private void add(ApiMessageType api, String name, Map<String, ?> request) {
        add(api, name, 0, request);
    }

    private void add(ApiMessageType api, String name, int firstVersion, Map<String, ?> request) {
        cases.add(new Case(api, name, firstVersion, request, null, null));
    }

    /** A topic with its first partition, under all the field names that the APIs use. */
    private static Map<String, ?> topic(String name) {
        return of("name", name, "topic", name, "topic_name", name, "topic_id", name.equals(TOPIC) ? TOPIC_ID : new Uuid(7, 7),
            "partitions", List.of(PARTITION), "partition_indexes", List.of(0));
    }

    private static List<?> both() {
        return List.of(topic(TOPIC), topic(ABSENT));
    }

    private static Map<String, ?> create(String name, boolean validateOnly) {
        return of("timeout_ms", 30000, "validate_only", validateOnly,
            "topics", List.of(of("name", name, "num_partitions", 1, "replication_factor", 1)));
    }

    private static Map<String, ?> producer(String transactionalId) {
        return of("transactional_id", transactionalId, "transaction_timeout_ms", 60000, "producer_id", -1, "producer_epoch", -1);
    }

    private static Map<String, ?> commit(List<?> topics) {
        return of("group_id", GROUP, "generation_id_or_member_epoch", -1, "retention_time_ms", -1, "topics", topics);
    }

    /** The first heartbeat of a consumer, share or streams member. */
    private static Map<String, ?> join(String group) {
        Map<String, ?> topology = of("subtopologies", List.of(of("subtopology_id", "0", "source_topics", List.of(TOPIC))));
        return of("group_id", group, "member_id", MEMBER, "rebalance_timeout_ms", 60000, "subscribed_topic_names", List.of(TOPIC),
            "topology", topology, "process_id", MEMBER, "task_offsets", null, "task_end_offsets", null);
    }

    private static SimpleRecord record() {
        return new SimpleRecord(System.currentTimeMillis(), new byte[1]);
    }

    private static Map<String, ?> produce(String transactionalId, MemoryRecords records) {
        ByteBuffer buffer = records.buffer();
        byte[] bytes = new byte[buffer.remaining()];
        buffer.get(bytes);
        List<?> data = List.of(of("records", bytes));
        return of("transactional_id", transactionalId, "acks", 1, "timeout_ms", 30000,
            "topic_data", List.of(of(topic(TOPIC), "partition_data", data), of(topic(ABSENT), "partition_data", data)));
    }

    /** Names and values in turn, optionally after a map that they extend. Values may be null. */
    private static Map<String, ?> of(Object... fields) {
        Map<String, Object> map = new HashMap<>();
        if (fields.length % 2 == 1) {
            ((Map<?, ?>) fields[0]).forEach((name, value) -> map.put((String) name, value));
        }
        for (int at = fields.length % 2; at < fields.length; at += 2) {
            map.put((String) fields[at], fields[at + 1]);
        }
        return map;
    }
}
