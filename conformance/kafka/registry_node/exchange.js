// A registry's client reads values and writes an order. It takes a JSON object on standard input, and prints one.
// A message is {value, headers} in hex. Arguments: confluent|kafkajs REGISTRY
const fs = require("node:fs");

const [name, url] = process.argv.slice(2);
const bytes = hex => Buffer.from(hex, "hex");
const mapped = (object, change) => Object.fromEntries(Object.entries(object).map(([key, it]) => [key, change(it)]));

async function confluent({ kind, descriptors, order, messages }) {
  const library = require("@confluentinc/schemaregistry");
  const protobuf = require("@bufbuild/protobuf");
  const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
  const type = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, bytes(descriptors)))
    .getMessage("shop.Order");
  const prefix = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "Json" }[kind];
  const make = (role, config) =>
    new library[prefix + role](new library.SchemaRegistryClient({ baseURLs: [url] }), library.SerdeType.VALUE, config);

  const read = [], written = [];
  for (const { value, headers } of messages) {
    const found = await make("Deserializer", {}).deserialize("orders", bytes(value), mapped(headers, bytes));
    read.push(kind === "PROTOBUF" ? protobuf.toJson(type, found, { useProtoFieldName: true }) : found);
  }
  const latest = { useLatestVersion: true };
  // For the other types, the library would make up a schema from the value.
  const first = kind === "PROTOBUF" ? { autoRegisterSchemas: true } : latest;
  for (const config of [first, latest, { ...latest, schemaIdSerializer: library.HeaderSchemaIdSerializer }]) {
    const serializer = make("Serializer", config), headers = {};
    serializer.registry?.add(type);
    const value = await serializer.serialize("orders", kind === "PROTOBUF" ? protobuf.fromJson(type, order) : order, headers);
    written.push({ value: value.toString("hex"), headers: mapped(headers, it => it.toString("hex")) });
  }
  return { read, written };
}

async function kafkajs({ schema, references, order, messages }) {
  const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
  const read = await Promise.all(messages.map(it => new SchemaRegistry({ host: url }).decode(bytes(it.value))));
  const registry = new SchemaRegistry({ host: url }), written = [];
  // For a new subject, the library also sets the level.
  await registry.register({ type: "AVRO", schema, references }, { subject: "copies-value" });
  const { id } = await registry.register({ type: "AVRO", schema, references }, { subject: "orders-value" });
  for (const it of [id, await registry.getLatestSchemaId("orders-value")]) {
    written.push({ value: (await registry.encode(it, order)).toString("hex"), headers: {} });
  }
  return { read, written };
}

({ confluent, kafkajs })[name](JSON.parse(fs.readFileSync(0, "utf8"))).then(it => console.log(JSON.stringify(it)));
