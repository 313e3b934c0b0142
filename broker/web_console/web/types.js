// The shapes of the JSON API (docs/reference/console-api.md), for the type checker only.

/** @typedef {{password: boolean, token: boolean, singleSignOn: boolean, clusterName?: string}} LoginMethods */
/**
 * @typedef {object} Session
 * @property {string} principal
 * @property {string[]} clusterOperations Those of `Describe` and `DescribeConfigs` that the user has on the cluster.
 * @property {boolean} authenticated
 * @property {boolean} readOnly
 * @property {number} node
 * @property {string} clusterId
 * @property {?string} clusterName
 * @property {string} version
 */

/**
 * What a page is given.
 * @typedef {object} View
 * @property {HTMLElement} root
 * @property {AbortSignal} signal Aborted when the user leaves the page.
 * @property {Session} session
 * @property {string[]} path The decoded segments after the section's name.
 */

/** @typedef {{time: number, bytesIn: number, bytesOut: number, requests: number, produceP50Us: ?number, produceP99Us: ?number}} Point */
/** @typedef {{busy: number, bytesIn: number, bytesOut: number, requests: number, partitions: number}} Shard */
/**
 * @typedef {object} ClusterNode
 * @property {number} id
 * @property {?string} address
 * @property {?string} rack
 * @property {boolean} broker
 * @property {boolean} online
 * @property {number} replicas
 * @property {number} offlineReplicas
 * @property {number} leaders
 * @property {?number} connections
 * @property {?number} diskAvailableBytes
 * @property {boolean} diskFull
 * @property {Shard[]} shards
 */
/** @typedef {'all' | 'partial' | 'none' | 'unknown'} Served */
/**
 * @typedef {object} Service Whether clients are served.
 * @property {Served} state
 * @property {string} message
 * @property {{name: string, partitions: number, offline: number, read_only: number}[]} topics The impaired ones.
 * @property {Served} groups
 * @property {Served} transactions
 */
/**
 * @typedef {object} Overview
 * @property {?number} controller
 * @property {boolean} stale
 * @property {number[]} staleNodes
 * @property {Service} service
 * @property {{kind: string, message: string, affected: string[], critical: boolean, next_step: ?string}[]} problems
 * @property {{kind: string, message: string, affected: string[], critical: boolean, next_step: ?string}[]} warnings
 * @property {?string[]} unmatchedMasks Null without DescribeConfigs.
 * @property {number} topics
 * @property {number} partitions
 * @property {number} underReplicated
 * @property {number} leaderless
 * @property {number} reassignments
 * @property {ClusterNode[]} nodes
 * @property {Point[]} history
 */

/**
 * @typedef {object} Topic
 * @property {string} name
 * @property {boolean} internal
 * @property {boolean} compacted
 * @property {?{deletes: boolean, retentionMs: ?number, retentionBytes: ?number}} cleanup Null without DescribeConfigs. A null limit is none.
 * @property {boolean} readOnly A mirror, or a topic whose restore or import has not finished.
 * @property {number} partitions
 * @property {number} replication
 * @property {?number} intendedReplication
 * @property {number} underReplicated
 * @property {number} leaderless
 * @property {?number} bytes
 * @property {?number} records
 */
/** @typedef {{partition: number, leader: ?number, replicas: number[], inSync: number[], startOffset: ?number, endOffset: ?number, bytes: ?number}} Partition */
/**
 * @typedef {object} TopicDetails
 * @property {Topic} topic
 * @property {Partition[]} partitions
 * @property {boolean} stale
 * @property {string[]} operations Those of `Read` and `DescribeConfigs` that the user has.
 * @property {?{keptMs: number, uploadsFirst: boolean}} afterDeletion Null if the object store would keep nothing.
 */
/** @typedef {{name: string, value: ?string, source: string, noEffect: boolean, doc: ?string}} Config */

/** @typedef {{size: number, truncated: boolean, text?: string, base64?: string, schema?: {id: number, guid: string, json: string}, schemaError?: string, undecoded?: true, fix?: true, masked?: 'fields' | 'whole' | 'unparsed'}} Field */
/** @typedef {{fields: {tag: ?number, name: ?string, start: number, end: number, envelope: boolean}[], omitted: number}} FixFields */
/** @typedef {{name: string, nameTruncated?: true, value: ?Field}} Header */
/** @typedef {{partition: number, offset: number, timestamp: number, exactTimestamp?: string, key: ?Field, value: ?Field, headers: Header[], headerCount: number}} TopicRecord */
/**
 * @typedef {object} RecordPage
 * @property {TopicRecord[]} records
 * @property {?[partition: number, ...position: unknown[]][]} cursor
 * @property {number} scanned
 * @property {number} unparsed
 * @property {?number} reached
 * @property {number} remaining
 * @property {number} scannedBytes
 * @property {Record<string, number>} ends
 * @property {number[]} unavailable
 * @property {number[]} openTransactions
 */

/** @typedef {{id: string, type: string, state: string, members: number, topics: string[], lag: ?number, lagMs: ?number}} Group */
/** @typedef {{topic: string, partition: number}} TopicPartition */
/** @typedef {{id: string, instanceId: ?string, clientId: string, host: string, assigned: TopicPartition[]}} Member */
/** @typedef {TopicPartition & {committed: ?number, endOffset: ?number, lag: ?number, lagMs: ?number, member: ?string}} GroupOffset */
/** @typedef {{id: string, type: string, state: string, assignor: string, members: Member[], offsets: GroupOffset[]}} GroupDetails */
/** @typedef {TopicPartition & {current: ?number, offset: number, lag: number}} OffsetChange */

/** @typedef {{subject: string, version: number, id: number, schemaType?: string, schema: string, references?: {name: string, subject: string, version: number}[]}} Schema */

/** @typedef {{resourceType: string, patternType: string, resourceName: string, principal: string, host: string, operation: string, permission: string}} Acl */
/** @typedef {{name: string, mechanisms: string[]}} User */
/** @typedef {{name: string, members: string[]}} Role */
/** @typedef {{entity: Record<string, ?string>, limits: Record<string, number>}} Quota */

/** @typedef {TopicPartition & {replicas: number[], adding: number[], removing: number[], bytes: number, copiedBytes: number}} Reassignment */
/** @typedef {{id: number, online: boolean, replicas: number, adding: number, removing: number}} NodeReplicas */
/** @typedef {{total: number, nodes: NodeReplicas[], partitions: Reassignment[]}} Reassignments */
/** @typedef {TopicPartition & {current: number[], replicas: number[]}} PlannedStep */

export {};
