"""confluent-kafka's serializers against the schema registry; see ../../../src/registry.rs."""

import json
import sys
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

BOOTSTRAP, URL, KIND, TOPIC = sys.argv[1:]
CONTEXT = SerializationContext(TOPIC, MessageField.VALUE)
# The type of each field.
Fields = dict[str, str]
Record = dict[str, str]
FIRST: Fields = {"name": "string"}
SECOND: Fields = {"name": "string", "city": "string"}
INCOMPATIBLE: Fields = {"name": "double"}


def registry() -> Any:
    """A new client, so that no response comes from a cache."""
    return SchemaRegistryClient({"url": URL})


def avro_schema(fields: Fields) -> str:
    listed = [{"name": name, "type": kind, "default": "" if kind == "string" else 0} for name, kind in fields.items()]
    return json.dumps({"type": "record", "name": "User", "namespace": "compat", "fields": listed})


def json_schema(fields: Fields) -> str:
    properties = {name: {"type": kind.replace("double", "number")} for name, kind in fields.items()}
    return json.dumps({"title": "User", "type": "object", "properties": properties, "additionalProperties": False})


def message_class(fields: Fields) -> Any:
    """A message whose file imports another, which the serializer registers as a reference."""
    types = descriptor_pb2.FieldDescriptorProto
    tag = descriptor_pb2.FileDescriptorProto(name="compat/tag.proto", package="compat", syntax="proto3")
    tag.message_type.add(name="Tag").field.add(name="text", number=1, type=types.TYPE_STRING)
    file = descriptor_pb2.FileDescriptorProto(name="user.proto", package="compat", syntax="proto3")
    file.dependency.append(tag.name)
    file.options.java_package = "org.example"
    file.message_type.add(name="Unused")
    user = file.message_type.add(name="User")
    for number, (name, kind) in enumerate(fields.items(), 1):
        user.field.add(name=name, number=number, type=getattr(types, f"TYPE_{kind.upper()}"))
    user.field.add(name="tag", number=9, type=types.TYPE_MESSAGE, type_name=".compat.Tag")
    pool = descriptor_pool.DescriptorPool()
    for each in (tag, file):
        pool.Add(each)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("compat.User"))


def serialize(fields: Fields, record: Record, conf: dict[str, bool]) -> Any:
    if KIND == "AVRO":
        return AvroSerializer(registry(), avro_schema(fields), conf=conf)(record, CONTEXT)
    if KIND == "JSON":
        return JSONSerializer(json_schema(fields), registry(), conf=conf)(record, CONTEXT)
    message = message_class(fields)
    return ProtobufSerializer(message, registry(), conf)(message(**record), CONTEXT)


def deserializer() -> Callable[[Any], Any]:
    """Reads both versions with the second."""
    if KIND == "AVRO":
        return lambda value: AvroDeserializer(registry(), avro_schema(SECOND))(value, CONTEXT)
    if KIND == "JSON":
        return lambda value: JSONDeserializer(json_schema(SECOND), schema_registry_client=registry())(value, CONTEXT)
    read = ProtobufDeserializer(message_class(SECOND), {}, registry())
    return lambda value: {field.name: text for field, text in read(value, CONTEXT).ListFields()}


def main() -> None:
    ada, bob = {"name": "ada"}, {"name": "bob", "city": "rome"}
    values = [serialize(FIRST, ada, {}), serialize(SECOND, bob, {})]
    assert serialize(FIRST, ada, {"auto.register.schemas": False}) == values[0]
    assert serialize(SECOND, bob, {"auto.register.schemas": False, "use.latest.version": True}) == values[1]
    try:
        serialize(INCOMPATIBLE, {}, {})
        sys.exit("an incompatible schema was registered")
    except SchemaRegistryError as error:
        assert error.http_status_code == 409, error
    assert registry().get_versions(f"{TOPIC}-value") == [1, 2]

    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    for value in values:
        producer.produce(TOPIC, value)
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": TOPIC})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    read = [deserializer()(message.value()) for message in consumer.consume(2, 60)]
    assert [(record["name"], record.get("city", "")) for record in read] == [("ada", ""), ("bob", "rome")], read
    consumer.close()


main()
