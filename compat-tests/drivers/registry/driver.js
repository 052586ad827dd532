// Drives the schema registry clients for JavaScript. README.md has the protocol.
const fs = require('node:fs')

function kafkajs({ url, topic, format, schema }) {
  const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')
  const registry = new SchemaRegistry({ host: url })
  return {
    async encode(value) {
      const { id } = await registry.register({ type: format, schema }, { subject: `${topic}-value` })
      return registry.encode(id, value)
    },
    decode: (data) => registry.decode(data),
  }
}

function confluent({ url, topic, format, schema, descriptor, message }) {
  const sr = require('@confluentinc/schemaregistry')
  const client = new sr.SchemaRegistryClient({ baseURLs: [url] })
  if (format === 'PROTOBUF') {
    const protobuf = require('@bufbuild/protobuf')
    const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt')
    const file = protobuf.fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptor, 'base64'))
    const type = protobuf.createFileRegistry(file, () => undefined).getMessage(message)
    return {
      encode(value) {
        const serializer = new sr.ProtobufSerializer(client, sr.SerdeType.VALUE, { autoRegisterSchemas: true })
        serializer.registry.add(type)
        return serializer.serialize(topic, protobuf.fromJson(type, value))
      },
      decode: async (data) => protobuf.toJson(type, await new sr.ProtobufDeserializer(client, sr.SerdeType.VALUE, {}).deserialize(topic, data)),
    }
  }
  const [Serializer, Deserializer] = format === 'AVRO' ? [sr.AvroSerializer, sr.AvroDeserializer] : [sr.JsonSerializer, sr.JsonDeserializer]
  return {
    async encode(value) {
      // These serializers would derive a schema from the value.
      await client.register(`${topic}-value`, { schemaType: format, schema })
      return new Serializer(client, sr.SerdeType.VALUE, { useLatestVersion: true }).serialize(topic, value)
    },
    decode: (data) => new Deserializer(client, sr.SerdeType.VALUE, {}).deserialize(topic, data),
  }
}

async function serve(library, request) {
  const isBinary = ['bytes', 'fixed'].includes(request.type)
  try {
    if (request.data) {
      const value = await library(request).decode(Buffer.from(request.data, 'base64'))
      return { value: isBinary ? value.toString() : value }
    }
    const data = await library(request).encode(isBinary ? Buffer.from(request.value) : request.value)
    return { data: data.toString('base64') }
  } catch (e) {
    return { error: String(e) }
  }
}

async function main() {
  const [library, name] = { kafkajs: [kafkajs, '@kafkajs/confluent-schema-registry'], 'confluent-javascript': [confluent, '@confluentinc/schemaregistry'] }[process.argv[2]]
  const results = []
  for (const request of JSON.parse(fs.readFileSync(0, 'utf8'))) {
    results.push(await serve(library, request))
  }
  const { version } = JSON.parse(fs.readFileSync(`${process.env.NODE_PATH}/${name}/package.json`, 'utf8'))
  process.stdout.write(JSON.stringify({ version, results }), () => process.exit())
}

main()
