package gapcheck

import (
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// RecentMarkers finds the last transaction marker between start and end, and returns the offset of the first marker
// that was written within margin of it. It returns end if there is no marker. It searches backwards, and gives up after
// about maxBytes without a marker. Only the timestamps of markers count, because clients choose the others.
func RecentMarkers(read Reader, start, end kafkaproto.Offset, margin time.Duration, maxBytes int) (kafkaproto.Offset, error) {
	first := end
	newest := kafkaproto.NoTimestamp
	searched := 0
	for width := kafkaproto.Offset(64); end > start && searched < maxBytes; width *= 2 {
		from := max(start, end-width)
		markers, bytes, err := markersBetween(read, from, end)
		if err != nil {
			return first, err
		}
		searched += bytes
		for _, m := range slices.Backward(markers) {
			newest = max(newest, m.written)
			if int64(newest-m.written) > margin.Milliseconds() {
				return first, nil
			}
			first = m.offset
			searched = 0
		}
		end = from
	}
	return first, nil
}

type timedMarker struct {
	offset  kafkaproto.Offset
	written kafkaproto.Timestamp
}

func markersBetween(read Reader, from, to kafkaproto.Offset) (markers []timedMarker, bytes int, err error) {
	batches := cursor{read: read, offset: from, end: math.MaxInt64}
	for {
		b, err := batches.next()
		if err != nil || b == nil || b.BaseOffset() >= to {
			return markers, bytes, err
		}
		bytes += len(b)
		if b.IsControl() {
			markers = append(markers, timedMarker{b.BaseOffset(), b.MaxTimestamp()})
		}
	}
}
