// Round-trips each format through @kafkajs/confluent-schema-registry. Usage: serializers.js URL
const assert = require('node:assert')
const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')

// A new client has nothing cached.
const client = () => new SchemaRegistry({ host: process.argv[2] })

const schemas = {
  AVRO: '{"type": "record", "name": "User", "namespace": "app", "fields": [{"name": "name", "type": "string"}]}',
  JSON: '{"type": "object", "properties": {"name": {"type": "string"}}}',
  PROTOBUF: 'syntax = "proto3"; package app; message User { string name = 1; }',
}

async function main() {
  for (const [type, schema] of Object.entries(schemas)) {
    const subject = `node-${type}`
    const { id } = await client().register({ type, schema }, { subject })
    assert.equal((await client().register({ type, schema }, { subject })).id, id)
    assert.equal(await client().getRegistryIdBySchema(subject, { type, schema }), id)
    assert.equal(await client().getLatestSchemaId(subject), id)
    const decoded = await client().decode(await client().encode(id, { name: 'Zoë' }))
    assert.equal(decoded.name, 'Zoë')
  }
}

main()
