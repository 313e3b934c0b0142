// The shapes of the JSON API for configs, transactions, links, drives, backups and connectors
// (docs/reference/console-api.md), for the type checker only.

/** @typedef {{node: number, error: string}} Failure A node whose part of a list is missing. */

/**
 * @typedef {object} BrokerConfig
 * @property {string} name
 * @property {?string} value
 * @property {string} source `node`, `cluster`, `file` or `default`.
 * @property {boolean} sensitive
 * @property {boolean} dynamic Whether it can change without a restart.
 * @property {boolean} deletesRecords Whether a change can make the cluster delete records.
 * @property {boolean} noEffect Whether Millrace ignores the key.
 * @property {?string} doc
 */
/** @typedef {{nodes: {id: number, online: boolean}[], configs: BrokerConfig[]}} BrokerConfigs */

/**
 * @typedef {object} Transaction The figures are those of the open transaction, if there is one.
 * @property {string} id
 * @property {string} state
 * @property {number} coordinator
 * @property {number} producerId
 * @property {?number} ageMs
 * @property {?number} timeoutMs
 * @property {number} partitions
 * @property {string[]} topics
 */
/** @typedef {{topic: string, partition: number, startOffset: number, producerId: number, lastTimestamp: number}} HangingTransaction */
/** @typedef {{transactions: Transaction[], hanging: ?HangingTransaction[], failures: Failure[]}} Transactions */
/**
 * @typedef {object} TransactionDetails
 * @property {string} state
 * @property {number} producerId
 * @property {number} producerEpoch
 * @property {number} timeoutMs
 * @property {?number} startTime Of the open or the last transaction.
 * @property {?number} ageMs
 * @property {{topic: string, partition: number}[]} partitions
 */

/**
 * @typedef {object} Link
 * @property {string} name
 * @property {string} state `active`, `reversing` or `promoted`.
 * @property {?string} source
 * @property {string} sourceClusterId
 * @property {number} topics
 * @property {number} interrupted The topics that have an error.
 * @property {?number} lag In offsets; unknown while a topic is interrupted.
 * @property {?string} error The first of its problems.
 */
/** @typedef {{partition: number, endOffset: ?number, sourceEndOffset: ?number, lag: ?number, error: ?string}} MirrorPartition */
/** @typedef {{name: string, state: string, lag: ?number, error: ?string, partitions: MirrorPartition[]}} MirrorTopic */
/** @typedef {{link: Link, settings: Record<string, string>, problems: string[], topics: MirrorTopic[]}} LinkDetails */

/**
 * @typedef {object} Drive
 * @property {number} node
 * @property {string} path
 * @property {string} state `online`, `cordoned` or `offline`.
 * @property {number} replicas
 * @property {number} incoming The replicas that are being copied to it.
 * @property {?number} bytes Of its replicas.
 * @property {?number} usableBytes Of its volume.
 * @property {?number} totalBytes
 */
/** @typedef {{drives: Drive[], failures: Failure[]}} Drives */
/** @typedef {{drive: string, topic: string, partition: number, bytes: number, incoming: boolean}} DriveReplica */
/** @typedef {{drive: string, path: string, kind: 'stray' | 'spillLog' | 'walCopy' | 'unreleased', bytes: ?number}} DriveContent */
/** @typedef {{drives: Drive[], replicas: DriveReplica[], others: ?DriveContent[]}} NodeDrives */

/**
 * @typedef {object} Connection
 * @property {number} node
 * @property {number} id
 * @property {string} user
 * @property {string} address
 * @property {string} listener
 * @property {string} clientId
 * @property {?string} softwareName
 * @property {?string} softwareVersion
 * @property {number} ageMs
 * @property {number} requestsPerSecond
 * @property {number} bytesInPerSecond
 * @property {number} bytesOutPerSecond
 * @property {number} throttledMs Since the connection was opened.
 * @property {number} throttleRemainingMs
 * @property {{api: string, error: string, count: number, ageMs: number}[]} errors Newest first.
 */
/** @typedef {{clients: Connection[], next: ?string, failures: Failure[]}} Clients */

/** @typedef {{lackingOffsets: ?number, ageMs: ?number, behind: boolean}} BackupLag What a restore would lack, the age of the oldest such record, and whether its upload is overdue. */
/** @typedef {BackupLag & {name: string, mode: ?('none' | 'tiered' | 'backup')}} TopicBackup */
/** @typedef {BackupLag & {id: number, partitions: number}} NodeBackup Of the partitions that the node uploads. */
/** @typedef {{hasStore: boolean, topics: TopicBackup[], nodes: NodeBackup[], problems: {kind: string, message: string, affected: string[]}[], failures: Failure[]}} Backups */
/**
 * @typedef {object} RestorePoint
 * @property {number} time
 * @property {boolean} requested Whether `millrace backup now` made it.
 * @property {boolean} complete
 * @property {string[]} pendingTopics Their records up to the point are not uploaded yet.
 * @property {string[]} lostTopics They will never be complete at this point.
 * @property {number} unnamedTopics Further incomplete topics.
 */
/** @typedef {{name: string, time: number, keptUntil: ?number, loss: ?string}} DeletedTopic */
/** @typedef {{points: RestorePoint[], deleted: DeletedTopic[]}} RestorePoints Newest first. */

/**
 * @typedef {object} Connector
 * @property {string} name
 * @property {?string} type
 * @property {?string} class
 * @property {string} state As Connect names it, such as `RUNNING`.
 * @property {?string} worker
 * @property {number} tasks
 * @property {number} runningTasks
 * @property {number} failedTasks
 */
/** @typedef {{url: ?string, connectors: Connector[]}} Connectors */
/** @typedef {{id: number, state: string, worker: ?string, trace: ?string}} ConnectorTask */
/** @typedef {{name: string, value: ?string, sensitive: boolean}} ConnectorConfig */
/** @typedef {{connector: Connector, trace: ?string, tasks: ConnectorTask[], configs: ConnectorConfig[]}} ConnectorDetails */

export {};
