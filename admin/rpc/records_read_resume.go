package rpc

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

// identifyTopic returns the checksum of the topic that has a name now, and its number of partitions.
func identifyTopic(ctx context.Context, name string) (checksum uint32, partitions int32, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	id, partitions, err := delivery.DescribeTopic(ctx, target(ctx).Client, name)
	if err != nil {
		return 0, 0, fmt.Errorf("consume %s: %w", name, err)
	}
	return readcursor.TopicChecksum(base64.RawURLEncoding.EncodeToString(id[:])), partitions, nil
}

// resume replaces the start and end in o with those of the request's cursor. It reports whether nothing remains.
func (r *readStream) resume(req *v1.ReadRequest, o *operations.ReadOptions, partitions int32) (finished bool, err error) {
	cursor, err := readcursor.Parse(req.Cursor)
	if err != nil {
		return false, invalid("cursor: %v", err)
	}
	if cursor.Topic != r.topicChecksum {
		return false, invalid("cursor: topic %s was deleted and created again, or the cursor belongs to another topic", req.Topic)
	}
	for p, span := range cursor.Ranges {
		if p >= partitions { // the metadata lags; without its position, the partition would later pass for a new one
			return false, kafkaproto.ErrLeaderNotAvailable.With("cursor: partition %d of topic %s is not known yet: retry", p, req.Topic)
		}
		if req.Follow != (span.End == operations.NoEnd) {
			return false, invalid("cursor: follow must be the same as in the request that returned it")
		}
	}
	r.times = cursor.Times
	r.found = cursor.Found
	r.undecoded = cursor.Undecoded
	r.decodeError = "it preceded the cursor"
	r.unstable = cursor.Unstable
	r.incomplete = cursor.Incomplete
	r.fixed = cursor.Fixed
	o.End = operations.End{}
	if req.Follow {
		resumeFollowing(cursor, o, partitions)
	} else {
		o.Ranges = cursor.Ranges
	}
	o.Start, err = operations.ParseStart("latest")
	return len(cursor.Ranges) == 0 || req.Count > 0 && r.found >= req.Count, err
}

// resumeFollowing sets the start of each followed partition. One that the cursor lacks is new, and starts at 0.
func resumeFollowing(cursor *readcursor.Cursor, o *operations.ReadOptions, partitions int32) {
	all := !cursor.Fixed && len(o.Partitions)+len(o.Ranges) == 0
	o.Ranges = nil
	o.Positions = map[int32]int64{}
	for p := range partitions {
		if span, known := cursor.Ranges[p]; known || all {
			o.Positions[p] = span.Start
		}
	}
	if !all {
		o.Partitions = slices.Collect(maps.Keys(o.Positions))
	}
}

// noteMissing marks the stream as incomplete if the log has less than the wanted ranges, before any cursor can pass the gap. Only a
// cursor's ends are known to have existed.
func (r *readStream) noteMissing(wanted map[int32]operations.OffsetRange, resumed bool) {
	for p, want := range wanted {
		if got := r.remaining[p]; want.Start < min(got.Start, want.End) || resumed && got.End < want.End {
			r.incomplete = true
		}
	}
}

// followRecreated moves the cursor to the beginning of a topic that has replaced the followed one. If the lookup fails, the cursor keeps
// naming the deleted topic, and is rejected.
func (r *readStream) followRecreated(topic string) {
	checksum, _, err := identifyTopic(r.ctx, topic)
	if err != nil || checksum == r.topicChecksum {
		return
	}
	r.topicChecksum = checksum
	for p := range r.remaining {
		r.advance(p, 0)
	}
}

func (r *readStream) cursor(done bool) string {
	c := readcursor.Cursor{
		Topic: r.topicChecksum, Done: done, Incomplete: r.incomplete, Fixed: r.fixed, Found: r.found, Undecoded: r.undecoded, Unstable: r.unstable,
		Times: r.times, Ranges: r.remaining,
	}
	return c.String()
}
