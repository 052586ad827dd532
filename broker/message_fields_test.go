package broker

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func TestTagsAndErrorCodesAreFoundAtAnyDepth(t *testing.T) {
	for _, req := range []kmsg.Request{produceRequest("t", 0, nil), listRequest(7, "t", 0, 0)} {
		plain := req.AppendTo(nil)
		eachField(reflect.ValueOf(req), "UnknownTags", func(tags reflect.Value) { tags.Addr().Interface().(*kmsg.Tags).Set(99, nil) })
		tagged := req.AppendTo(nil)
		clearUnknownTags(req)
		if cleared := req.AppendTo(nil); slices.Equal(tagged, plain) || !slices.Equal(cleared, plain) {
			t.Errorf("%T: %x with tags, %x without, want %x", req, tagged, cleared, plain)
		}

		resp := errorResponse(req, kafkaproto.ErrNotLeaderOrFollower)
		var got, want []int16
		eachField(reflect.ValueOf(resp), "ErrorCode", func(code reflect.Value) { want = append(want, int16(code.Int())) })
		eachErrorCode(resp, func(code int16) { got = append(got, code) })
		if len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%T: error codes %v, want %v", resp, got, want)
		}
	}
}
