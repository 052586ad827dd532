package forwarding

// Access to the fields that all Kafka messages share, for a standby that forwards any API. Produce is the only message that is frequent
// enough to need code without reflection.

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// eachErrorCode visits the error codes of a response, at any depth.
func eachErrorCode(resp kmsg.Response, visit func(code int16)) {
	produce, ok := resp.(*kmsg.ProduceResponse)
	if !ok {
		eachField(reflect.ValueOf(resp), "ErrorCode", func(code reflect.Value) { visit(int16(code.Int())) })
		return
	}
	for _, t := range produce.Topics {
		for i := range t.Partitions {
			visit(t.Partitions[i].ErrorCode)
		}
	}
}

// clearUnknownTags removes the unknown tagged fields of a request, at any depth.
func clearUnknownTags(req kmsg.Request) {
	produce, ok := req.(*kmsg.ProduceRequest)
	if !ok {
		eachField(reflect.ValueOf(req), "UnknownTags", reflect.Value.SetZero)
		return
	}
	produce.UnknownTags = kmsg.Tags{}
	for i := range produce.Topics {
		t := &produce.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j := range t.Partitions {
			t.Partitions[j].UnknownTags = kmsg.Tags{}
		}
	}
}

// eachField visits the fields with a name in a message, at any depth.
func eachField(v reflect.Value, name string, visit func(reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		eachField(v.Elem(), name, visit)
	case reflect.Slice:
		for i := 0; v.Type().Elem().Kind() == reflect.Struct && i < v.Len(); i++ {
			eachField(v.Index(i), name, visit)
		}
	case reflect.Struct:
		if field := v.FieldByName(name); field.IsValid() {
			visit(field)
		}
		for i := range v.NumField() {
			eachField(v.Field(i), name, visit)
		}
	}
}
