// Writes two records to a topic by gRPC, and reads the topic to its end as a member of a group.
const grpc = require('@grpc/grpc-js')
const loader = require('@grpc/proto-loader')

const [address = 'localhost:8080', protos = 'admin/api'] = process.argv.slice(2)
const { streambus } = grpc.loadPackageDefinition(loader.loadSync('streambus/v1/records.proto', { includeDirs: [protos], defaults: true }))
const records = new streambus.v1.RecordService(address, grpc.credentials.createInsecure())

const greetings = ['hello from JavaScript', 'goodbye from JavaScript']
const request = { topic: 'greetings', records: greetings.map((text) => ({ key: Buffer.from('js'), value: Buffer.from(text) })) }
records.produce(request, (error, written) => {
  if (error) throw error
  for (const r of written.records) {
    if (r.error) throw new Error(r.error.message)
    console.log(`written to partition ${r.partition} at offset ${r.offset}`)
  }

  const read = records.consume()
  read.on('data', (response) => {
    if (response.record) console.log('read', response.record.value.toString())
    else if (response.skipped) console.error(response.skipped.message)
    else if (response.cursor) read.write({ cursor: response.cursor }) // all earlier records are processed, so they may be committed
  })
  read.on('end', () => records.close())
  read.write({ group: 'js-readers', topics: ['greetings'], untilEnd: true, delivery: 'acknowledged' })
})
