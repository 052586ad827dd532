package delivery

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// kgo converts timestamps to nanoseconds in 64 bits, which overflows after the year 2262. Producers do write such timestamps, usually
// microseconds or nanoseconds by mistake, and a consumer must show them as they are.

// CheckTimestamp rejects a record to be written whose timestamp would overflow.
func CheckTimestamp(r *kgo.Record) error {
	const maxMillis = math.MaxInt64 / int64(time.Millisecond)
	if millis := r.Timestamp.UnixMilli(); !r.Timestamp.IsZero() && (millis > maxMillis || millis < -maxMillis) {
		return fmt.Errorf("the timestamp %d is outside the years 1678 to 2262: it must be in milliseconds", millis)
	}
	return nil
}

// MayHaveOverflowed is true for all but one in 30,000 of the timestamps that have.
func MayHaveOverflowed(r *kgo.Record) bool {
	nanos := r.Timestamp.UnixNano()
	return nanos < 0 || nanos%int64(time.Millisecond) != 0
}
