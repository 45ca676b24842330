// Does the tasks that `__init__.py` describes with Confluent's serializers for Node.js.
const readline = require("node:readline");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const library = require("@confluentinc/schemaregistry");

const bytes = hex => Buffer.from(hex, "hex");

function make(task, role, config) {
  const name = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "Json" }[task.kind] + role;
  return new library[name](new library.SchemaRegistryClient({ baseURLs: [task.url] }), library.SerdeType.VALUE, config);
}

function write(task, registry) {
  const config = { autoRegisterSchemas: task.register, normalizeSchemas: task.normalize, useLatestVersion: task.latest };
  const serializer = make(task, "Serializer", task.kind === "PROTOBUF" ? { ...config, registry } : config);
  return async ({ name, content }) => {
    const value = task.kind === "PROTOBUF" ? protobuf.fromJson(registry.getMessage(name), content) : content;
    return (await serializer.serialize(task.topic, value)).toString("hex");
  };
}

function read(task, registry) {
  const deserializer = make(task, "Deserializer", {});
  return async ({ content }) => {
    const value = await deserializer.deserialize(task.topic, bytes(content));
    return task.kind === "PROTOBUF" ? protobuf.toJson(registry.getMessage(value.$typeName), value) : value;
  };
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const task = JSON.parse(line), outcomes = [];
    const registry = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, bytes(task.files)));
    const action = { write, read }[task.action](task, registry);
    for (const message of task.messages) {
      outcomes.push(await action(message).then(content => ({ content }), error => ({ error: String(error) })));
    }
    console.log(JSON.stringify(outcomes));
  }
}

main();
