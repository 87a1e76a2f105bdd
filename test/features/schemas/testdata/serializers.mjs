// Exchanges records of each format between @confluentinc/schemaregistry and curl.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";

// The library is CommonJS, and must share its copy of the Protobuf runtime with this script.
const require = createRequire(import.meta.url);
const [sr, protobuf, wkt] = ["@confluentinc/schemaregistry", "@bufbuild/protobuf", "@bufbuild/protobuf/wkt"].map(
  (name) => require(name),
);

const [url, , file] = process.argv.slice(2);
const schemas = JSON.parse(readFileSync(file, "utf8"));

/** Returns a client with an empty cache. */
const registry = () => new sr.SchemaRegistryClient({ baseURLs: [`${url}/registry`] });

/**
 * @param {string} path
 * @param {string} [type] of a body to post
 * @param {Buffer | string} [input]
 */
function curl(path, type, input) {
  const post = type ? ["-H", `Content-Type: ${type}`, "--data-binary", "@-"] : [];
  return execFileSync("curl", ["-sS", "--fail-with-body", ...post, `${url}/v1/topic/${path}`], { input, encoding: "utf8" });
}

/**
 * @param {string} topic
 * @param {any[]} serializers that must agree
 * @param {any} value
 * @param {any} deserializer
 */
async function exchange(topic, serializers, value, deserializer, query = "") {
  const encoded = await serializers[0].serialize(topic, value);
  for (const serializer of serializers) {
    assert.deepEqual(await serializer.serialize(topic, value), encoded);
  }
  curl(`${topic}/messages`, "application/octet-stream", encoded);
  const decoded = JSON.parse(curl(`${topic}/partitions/0/records?offset=0&decode=true`));
  assert.deepEqual(decoded.records[0].value, schemas.value);

  curl(`${topic}/messages?schema=latest${query}`, "application/json", JSON.stringify(schemas.value));
  const [stored] = JSON.parse(curl(`${topic}/partitions/0/records?offset=1`)).records;
  const bytes = stored.text ? Buffer.from(stored.value) : Buffer.from(stored.value.$base64, "base64");
  const received = await deserializer.deserialize(topic, bytes);
  assert.deepEqual(JSON.parse(JSON.stringify(received)), JSON.parse(JSON.stringify(value)));
}

const { VALUE } = sr.SerdeType;
for (const [name, Serializer, Deserializer] of [
  ["avro", sr.AvroSerializer, sr.AvroDeserializer],
  ["json", sr.JsonSerializer, sr.JsonDeserializer],
]) {
  const source = schemas[name];
  const schemaType = name.toUpperCase();
  await registry().register(`money-${name}`, { schemaType, schema: JSON.stringify(source.money) });
  const references = [{ name: source.name, subject: `money-${name}`, version: 1 }];
  const id = await registry().register(`${name}-value`, { schemaType, schema: JSON.stringify(source.order), references });
  const serializers = [{ useLatestVersion: true }, { useSchemaId: id }].map((c) => new Serializer(registry(), VALUE, c));
  await exchange(name, serializers, schemas.value, new Deserializer(registry(), VALUE, {}));
}

const order = protobuf.createFileRegistry(protobuf.fromJson(wkt.FileDescriptorSetSchema, schemas.protobuf)).getMessage("shop.Order");
const serializers = [{ autoRegisterSchemas: true }, {}, { useLatestVersion: true }].map((config) => {
  const serializer = new sr.ProtobufSerializer(registry(), VALUE, config);
  serializer.registry.add(order);
  return serializer;
});
const message = protobuf.fromJson(order, schemas.value);
await exchange("protobuf", serializers, message, new sr.ProtobufDeserializer(registry(), VALUE, {}), "&protoMessage=shop.Order");

const client = registry();
await client.register("managed", { schema: '"int"' });
assert.equal(await client.testSubjectCompatibility("managed", { schema: '"string"' }), false);
await assert.rejects(client.register("managed", { schema: '"string"' }), { status: 409, errorCode: 409 });
await client.updateCompatibility("managed", sr.Compatibility.NONE);
await client.register("managed", { schema: '"string"' });
assert.deepEqual(await client.getAllVersions("managed"), [1, 2]);
assert.deepEqual(await client.deleteSubject("managed", false), [1, 2]);
assert.ok(!(await client.getAllSubjects()).includes("managed"));
