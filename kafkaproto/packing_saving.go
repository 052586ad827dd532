package kafkaproto

import "github.com/twmb/franz-go/pkg/kmsg"

// TagPackingSaving is a field of a partition in a ListOffsets request for the latest offset. It has no value there, and a PackingSaving
// in the response.
const TagPackingSaving = 10176

// PackingSaving counts the batches that a broker has appended to any partition of a topic as its leader, since the broker started.
type PackingSaving struct {
	Broker        int32
	ReceivedBytes int64
	SavedBytes    int64
}

// SetIn stores s as TagPackingSaving.
func (s PackingSaving) SetIn(tags *kmsg.Tags) {
	tags.Set(TagPackingSaving, AppendInt64s(nil, int64(s.Broker), s.ReceivedBytes, s.SavedBytes))
}

// PackingSavingIn reads the TagPackingSaving of a response.
func PackingSavingIn(tags *kmsg.Tags) (s PackingSaving, ok bool) {
	tags.Each(func(tag uint32, value []byte) {
		if v := Int64s(value); tag == TagPackingSaving && len(v) >= 3 {
			s, ok = PackingSaving{Broker: int32(v[0]), ReceivedBytes: v[1], SavedBytes: v[2]}, true
		}
	})
	return s, ok
}
