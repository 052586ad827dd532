package delivery

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// CheckTimestamp rejects a record to be written whose timestamp does not fit into 64 bits of nanoseconds. Such a timestamp is usually in
// microseconds or nanoseconds by mistake.
func CheckTimestamp(r *kgo.Record) error {
	const maxMillis = math.MaxInt64 / int64(time.Millisecond)
	if millis := r.Timestamp.UnixMilli(); !r.Timestamp.IsZero() && (millis > maxMillis || millis < -maxMillis) {
		return fmt.Errorf("the timestamp %d is outside the years 1678 to 2262: it must be in milliseconds", millis)
	}
	return nil
}
