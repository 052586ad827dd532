package rest_test

import (
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/embedded"
)

const validateValues = "confluent.value.schema.validation=true"

func withID(id, payloadBytes int) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), make([]byte, payloadBytes)...)
}

func guidHeader(schema string) []kgo.RecordHeader {
	guid := md5.Sum([]byte(schema))
	return []kgo.RecordHeader{{Key: "trace"}, {Key: "__value_schema_id", Value: append([]byte{1}, guid[:]...)}}
}

func TestProduceValidation(t *testing.T) {
	f := start(t, embedded.Options{})
	const strategy = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject."
	check(t, f.createTopic("t", validateValues), f.createTopic("k", "confluent.key.schema.validation=TRUE"),
		f.createTopic("r", validateValues, strategy+"RecordNameStrategy"), f.createTopic("tr", validateValues, strategy+"TopicRecordNameStrategy"))
	f.run(`
		POST /subjects/t-value/versions {$int} => 200 "id":1,
		POST /subjects/k-key/versions {$string} => 200 "id":2,
		POST /subjects/R/versions {$empty} => 200 "id":3,
		POST /subjects/tr-R/versions {$optional} => 200 "id":4,
		POST /subjects/t-value/versions {$long} => 200 "id":5,`)
	validValues := map[string][]byte{"t": withID(1, 500), "k": make([]byte, 500), "r": withID(3, 500), "tr": withID(4, 500)}
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression()} {
		f.kafka = f.client(kgo.ProducerBatchCompression(codec))
		for name, c := range map[string]struct {
			record kgo.Record
			want   error
		}{
			"second version":        {kgo.Record{Topic: "t", Key: []byte("any"), Value: withID(5, 0)}, nil},
			"tombstone":             {kgo.Record{Topic: "t"}, nil},
			"large":                 {kgo.Record{Topic: "t", Value: withID(1, 100_000)}, nil},
			"large, unknown id":     {kgo.Record{Topic: "t", Value: withID(99, 100_000)}, kerr.InvalidRecord},
			"other subject":         {kgo.Record{Topic: "t", Value: withID(2, 0)}, kerr.InvalidRecord},
			"empty":                 {kgo.Record{Topic: "t", Value: []byte{}}, kerr.InvalidRecord},
			"plain text":            {kgo.Record{Topic: "t", Value: []byte("plain text")}, kerr.InvalidRecord},
			"GUID":                  {kgo.Record{Topic: "t", Value: []byte{2}, Headers: guidHeader(`"int"`)}, nil},
			"GUID overrides the id": {kgo.Record{Topic: "t", Value: withID(1, 0), Headers: guidHeader(`"string"`)}, kerr.InvalidRecord},
			"key":                   {kgo.Record{Topic: "k", Key: withID(2, 0)}, nil},
			"wrong key":             {kgo.Record{Topic: "k", Key: withID(1, 0)}, kerr.InvalidRecord},
			"record name":           {kgo.Record{Topic: "r", Value: withID(3, 0)}, nil},
			"wrong record":          {kgo.Record{Topic: "r", Value: withID(4, 0)}, kerr.InvalidRecord},
			"topic and record name": {kgo.Record{Topic: "tr", Value: withID(4, 0)}, nil},
			"wrong topic":           {kgo.Record{Topic: "tr", Value: withID(3, 0)}, kerr.InvalidRecord},
		} {
			expectError(t, name, f.produce(&kgo.Record{Topic: c.record.Topic, Value: validValues[c.record.Topic]}, &c.record), c.want)
		}
	}
}

func TestValidationAcceptsIDsFromOtherBrokersAtOnce(t *testing.T) {
	f := start(t, embedded.Options{Nodes: 2})
	check(t, f.createTopic("t", validateValues))
	f.run(`PUT /config {"compatibility":"NONE"} => 200`)
	for id := 1; id <= 10; id++ {
		f.on(1 + id%2).run(fmt.Sprintf(`POST /subjects/t-value/versions {%s} => 200 "id":%d,`, schemaField(avroRecord(fmt.Sprint("R", id), "")), id))
		check(t, f.produce(&kgo.Record{Topic: "t", Value: withID(id, 0)}))
	}
}
