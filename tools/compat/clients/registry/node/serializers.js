// @ts-check
// kafkajs's schema registry client against the registry; see ../../../src/registry.rs.

const assert = require("node:assert/strict");
const { Kafka, logLevel } = require("kafkajs");
const { SchemaRegistry, SchemaType } = require("@kafkajs/confluent-schema-registry");

const [bootstrap, host, kind, topic] = process.argv.slice(2);
const subject = `${topic}-value`;

/**
 * @param {Record<string, string>} fields The type of each field.
 * @returns {Parameters<SchemaRegistry["register"]>[0]}
 */
function schema(fields) {
  const entries = Object.entries(fields);
  if (kind === "AVRO") {
    const listed = entries.map(([name, type]) => ({ name, type, default: type === "string" ? "" : 0 }));
    const record = { type: "record", name: "User", namespace: "compat", fields: listed };
    return { type: SchemaType.AVRO, schema: JSON.stringify(record) };
  }
  if (kind === "JSON") {
    const properties = Object.fromEntries(entries.map(([name, type]) => [name, { type: type.replace("double", "number") }]));
    return { type: SchemaType.JSON, schema: JSON.stringify({ type: "object", properties, additionalProperties: false }) };
  }
  const body = entries.map(([name, type], index) => `${type} ${name} = ${index + 1};`).join(" ");
  return { type: SchemaType.PROTOBUF, schema: `syntax = "proto3"; package compat; message User { ${body} }` };
}

/**
 * @param {Buffer[]} values
 * @returns {Promise<Buffer[]>} The values as a consumer reads them back.
 */
async function roundTrip(values) {
  const kafka = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 })];
  await producer.connect();
  await producer.send({ topic, messages: values.map((value) => ({ value })) });
  await consumer.subscribe({ topic, fromBeginning: true });
  /** @type {Buffer[]} */
  const read = [];
  await new Promise((resolve, reject) => {
    /** @type {import("kafkajs").EachMessageHandler} */
    const eachMessage = async ({ message }) => {
      if (message.value && read.push(message.value) === values.length) resolve(undefined);
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
  return read;
}

/** @returns {Promise<void>} */
async function main() {
  const writer = new SchemaRegistry({ host });
  const first = await writer.register(schema({ name: "string" }), { subject });
  const second = await writer.register(schema({ name: "string", city: "string" }), { subject });
  await assert.rejects(writer.register(schema({ name: "double" }), { subject }), { status: 409 });
  assert.equal(await writer.getLatestSchemaId(subject), second.id);
  assert.equal(await writer.getRegistryIdBySchema(subject, schema({ name: "string" })), first.id);

  const records = [{ name: "ada" }, { name: "bob", city: "rome" }];
  const values = await roundTrip([await writer.encode(first.id, records[0]), await writer.encode(second.id, records[1])]);
  // A new client has to fetch the schemas.
  const reader = new SchemaRegistry({ host });
  const decoded = await Promise.all(values.map((value) => reader.decode(value)));
  assert.deepEqual(decoded.map((record) => ({ ...record })), records);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
