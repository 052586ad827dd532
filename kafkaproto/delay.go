package kafkaproto

import "github.com/twmb/franz-go/pkg/kmsg"

const (
	// TagUndelayed has no value. Links set it on a Fetch request, and on a partition of a ListOffsets request, to ignore delivery.delay.ms.
	TagUndelayed = 10123
	// TagWaiting is a field of a partition in ListOffsets. In the request it is empty, to query the records that delivery.delay.ms holds
	// back, or names a share group, to query those in redelivery backoff. The response has a Waiting, unless the feature is off.
	TagWaiting = 10124
	// TagBackoffs is a field of a partition in ListOffsets. It lists a share group's records in redelivery backoff (internal/extension/backoffpage).
	TagBackoffs = 10152
)

// Waiting describes the records of a partition that are not due yet.
type Waiting struct {
	Records int64
	NextDue Timestamp // valid if there are records
	AtLimit bool      // the share partition has so many records in backoff that it delivers no new ones
}

// SetIn stores w as TagWaiting.
func (w Waiting) SetIn(tags *kmsg.Tags) {
	value := AppendInt64s(nil, w.Records, int64(w.NextDue))
	if w.AtLimit {
		value = AppendInt64s(value, 1)
	}
	tags.Set(TagWaiting, value)
}

// WaitingIn reads the TagWaiting of a response.
func WaitingIn(tags *kmsg.Tags) (w Waiting, ok bool) {
	tags.Each(func(tag uint32, value []byte) {
		if v := Int64s(value); tag == TagWaiting && len(v) >= 2 {
			w, ok = Waiting{Records: v[0], NextDue: Timestamp(v[1]), AtLimit: len(v) > 2 && v[2] != 0}, true
		}
	})
	return w, ok
}
