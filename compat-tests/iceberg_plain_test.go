package compat

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func (s *icebergSite) testPlainJSON(t *testing.T) {
	x := s.createTopic(t, "clicks", "json", "iceberg.json.max.columns", "7")
	x.add(&kgo.Record{Key: []byte("tombstone")})
	for _, c := range [][2]string{
		{`{"id": 1, "price": 2.5, "geo": {"city": "Oslo"}}`, `{"id": 1, "price": 2.5, "geo": "{\"city\":\"Oslo\"}"}`},
		{`{"id": "guest", "ID": true, "log.level": "info"}`, `{"id__string": "guest", "ID__boolean": true, "log.level": "info"}`},
		{`{"id": 18446744073709551616, "two words": [], "late": 3}`, `{"two words": "[]", "_additional_properties": "{\"id\":18446744073709551616,\"late\":3}"}`},
	} {
		x.await() // for a file with each version of the table's schema
		x.addTyped(kgo.StringRecord(c[0]), c[1])
	}
	x.addDeadLetters(kgo.StringRecord("not JSON"))
	x.valueType = fields{
		"id": "long", "price": "double", "geo": "string", "id__string": "string", "ID__boolean": "boolean", "log.level": "string", "two words": "string",
		"_additional_properties": "string",
	}
	x.check()
	x.checkLookups("id", "id__string")
}

func (s *icebergSite) testText(t *testing.T) {
	x := s.createTopic(t, "lines", "text")
	x.addTyped(kgo.StringRecord("café"), `{"value": "café"}`)
	x.addTyped(kgo.StringRecord("\xff\xfeh\x00i\x00"), `{"value": "hi"}`)
	x.add(&kgo.Record{Key: []byte("tombstone")})
	x.addDeadLetters(kgo.StringRecord("caf\xe9"))
	x.valueType = fields{"value": "string"}
	x.check()
	x.checkLookups("value")
}
