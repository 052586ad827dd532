package forwarding

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTagsAndErrorCodesAreFoundAtAnyDepth(t *testing.T) {
	const code = 6
	for req, resp := range map[kmsg.Request]kmsg.Response{
		&kmsg.ProduceRequest{Version: 9, Topics: []kmsg.ProduceRequestTopic{{Partitions: []kmsg.ProduceRequestTopicPartition{{}}}}}: &kmsg.ProduceResponse{
			Topics: []kmsg.ProduceResponseTopic{{Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}}}},
		},
		&kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{{Partitions: []kmsg.ListOffsetsRequestTopicPartition{{}}}}}: &kmsg.ListOffsetsResponse{
			Topics: []kmsg.ListOffsetsResponseTopic{{Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: code}}}},
		},
	} {
		plain := req.AppendTo(nil)
		eachField(reflect.ValueOf(req), "UnknownTags", func(tags reflect.Value) { tags.Addr().Interface().(*kmsg.Tags).Set(99, nil) })
		tagged := req.AppendTo(nil)
		clearUnknownTags(req)
		if cleared := req.AppendTo(nil); slices.Equal(tagged, plain) || !slices.Equal(cleared, plain) {
			t.Errorf("%T: %x with tags, %x without, want %x", req, tagged, cleared, plain)
		}

		var got, want []int16
		eachField(reflect.ValueOf(resp), "ErrorCode", func(code reflect.Value) { want = append(want, int16(code.Int())) })
		eachErrorCode(resp, func(code int16) { got = append(got, code) })
		if len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%T: error codes %v, want %v", resp, got, want)
		}
	}
}
