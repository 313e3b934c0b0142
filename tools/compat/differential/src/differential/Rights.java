package differential;

import static org.apache.kafka.common.acl.AclOperation.ALL;
import static org.apache.kafka.common.acl.AclOperation.ALTER;
import static org.apache.kafka.common.acl.AclOperation.ALTER_CONFIGS;
import static org.apache.kafka.common.acl.AclOperation.CLUSTER_ACTION;
import static org.apache.kafka.common.acl.AclOperation.CREATE;
import static org.apache.kafka.common.acl.AclOperation.CREATE_TOKENS;
import static org.apache.kafka.common.acl.AclOperation.DELETE;
import static org.apache.kafka.common.acl.AclOperation.DESCRIBE;
import static org.apache.kafka.common.acl.AclOperation.DESCRIBE_CONFIGS;
import static org.apache.kafka.common.acl.AclOperation.DESCRIBE_TOKENS;
import static org.apache.kafka.common.acl.AclOperation.IDEMPOTENT_WRITE;
import static org.apache.kafka.common.acl.AclOperation.READ;
import static org.apache.kafka.common.acl.AclOperation.WRITE;
import static org.apache.kafka.common.acl.AclPermissionType.ALLOW;
import static org.apache.kafka.common.acl.AclPermissionType.DENY;

import java.util.ArrayList;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourceType;

/** The ACLs of one user in {@link Access}. */
record Rights(String name, List<Acl> acls) {
    private static final Map<ResourceType, List<AclOperation>> OPERATIONS = new EnumMap<>(Map.of(
        ResourceType.TOPIC, List.of(ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS),
        ResourceType.GROUP, List.of(ALL, READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS),
        ResourceType.CLUSTER,
            List.of(ALL, CREATE, DELETE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE),
        ResourceType.TRANSACTIONAL_ID, List.of(ALL, WRITE, DESCRIBE),
        ResourceType.DELEGATION_TOKEN, List.of(DESCRIBE),
        ResourceType.USER, List.of(CREATE_TOKENS, DESCRIBE_TOKENS)));

    record Acl(AclPermissionType permission, AclOperation operation, ResourceType type, PatternType pattern, String resource, String host) {
        /** On every resource of the type, from every host. */
        Acl(AclPermissionType permission, AclOperation operation, ResourceType type) {
            this(permission, operation, type, PatternType.LITERAL, type == ResourceType.CLUSTER ? "kafka-cluster" : "*", "*");
        }

        /** An element of a CreateAcls request. */
        Map<String, ?> creation(String user) {
            return Map.of("principal", "User:" + user, "permission_type", permission.code(), "operation", operation.code(),
                "resource_type", type.code(), "resource_pattern_type", pattern.code(), "resource_name", resource, "host", host);
        }
    }

    /** No rights, all rights, each right alone, all rights but each one, and the kinds of patterns. */
    static List<Rights> all() {
        List<Acl> everything = OPERATIONS.keySet().stream().map(type -> new Acl(ALLOW, ALL, type)).toList();
        List<Rights> all = new ArrayList<>(List.of(new Rights("nothing", List.of()), new Rights("everything", everything)));
        OPERATIONS.forEach((type, operations) -> operations.forEach(operation -> {
            all.add(new Rights("only " + operation + " on " + type, List.of(new Acl(ALLOW, operation, type))));
            all.add(new Rights("not " + operation + " on " + type, with(everything, new Acl(DENY, operation, type))));
        }));
        all.add(new Rights("one topic", List.of(new Acl(ALLOW, ALL, ResourceType.TOPIC, PatternType.LITERAL, AccessCases.TOPIC, "*"))));
        all.add(new Rights("not a prefix", with(everything, new Acl(DENY, ALL, ResourceType.TOPIC, PatternType.PREFIXED, "to", "*"))));
        for (String host : List.of("127.0.0.1", "127.0.0.2")) {
            all.add(new Rights("not from " + host, with(everything, new Acl(DENY, ALL, ResourceType.GROUP, PatternType.LITERAL, "*", host))));
        }
        return all;
    }

    /** Whether the rights are the same for all operations on a resource. */
    boolean isCoarse() {
        return acls.stream().allMatch(acl -> acl.operation() == ALL);
    }

    private static List<Acl> with(List<Acl> acls, Acl further) {
        return Stream.concat(acls.stream(), Stream.of(further)).toList();
    }
}
