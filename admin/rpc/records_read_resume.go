package rpc

import (
	"context"
	"encoding/base64"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/cli"
)

// topicChecksum identifies the topic that has a name now.
func topicChecksum(ctx context.Context, name string) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	topics, err := kadm.NewClient(target(ctx).Client).ListTopicsWithInternal(ctx, name)
	if err == nil {
		err = topics.Error()
	}
	if err != nil {
		return 0, fmt.Errorf("consume %s: %w", name, err)
	}
	id := topics[name].ID
	return readcursor.TopicChecksum(base64.RawURLEncoding.EncodeToString(id[:])), nil
}

// resume replaces the start and end in o with those of the request's cursor. It reports whether nothing remains.
func (r *readStream) resume(req *v1.ReadRequest, o *cli.ConsumeOptions) (finished bool, err error) {
	cursor, err := readcursor.Parse(req.Cursor)
	if err != nil {
		return false, invalid("cursor: %v", err)
	}
	if cursor.Topic != r.topicChecksum {
		return false, invalid("cursor: topic %s was deleted and created again, or the cursor belongs to another topic", req.Topic)
	}
	for _, span := range cursor.Ranges {
		if req.Follow != (span.End == cli.NoEnd) {
			return false, invalid("cursor: follow must be the same as in the request that returned it")
		}
	}
	r.times = cursor.Times
	r.found = cursor.Found
	r.undecoded = cursor.Undecoded
	r.decodeError = "it preceded the cursor"
	o.End = cli.End{}
	if req.Follow {
		r.resumed = cursor.Ranges
		for p := range o.Ranges { // they now only select partitions
			o.Partitions = append(o.Partitions, p)
		}
		o.Ranges = nil
	} else {
		o.Ranges = cursor.Ranges
	}
	o.Start, err = cli.ParseStart("latest")
	return len(cursor.Ranges) == 0 || req.Count > 0 && r.found >= req.Count, err
}

// follow removes the ends of the ranges, and applies the cursor's starts. The consumer reports a start that is no longer in the log. A
// partition that the cursor lacks is new, and starts at 0.
func (r *readStream) follow() {
	for p, span := range r.remaining {
		if start := r.resumed[p].Start; r.resumed != nil && start != readcursor.Latest {
			span.Start = start
		}
		r.remaining[p] = cli.OffsetRange{Start: span.Start, End: cli.NoEnd}
	}
}

// followRecreated moves the cursor to the beginning of a topic that has replaced the followed one. If the lookup fails, the cursor keeps
// naming the deleted topic, and is rejected.
func (r *readStream) followRecreated(topic string) {
	checksum, err := topicChecksum(r.ctx, topic)
	if err != nil || checksum == r.topicChecksum {
		return
	}
	r.topicChecksum = checksum
	for p := range r.remaining {
		r.advance(p, 0)
	}
}

func (r *readStream) cursor(done bool) string {
	c := readcursor.Cursor{Topic: r.topicChecksum, Done: done, Found: r.found, Undecoded: r.undecoded, Times: r.times, Ranges: r.remaining}
	return c.String()
}

// countUnstable counts the offsets behind the open transactions at which ranges end. It lists the end offsets first, so that records that
// arrive between its requests do not count. A partition that fails here also fails the read.
func (r *readStream) countUnstable(topic string) {
	ctx, cancel := context.WithTimeout(r.ctx, requestTimeout)
	defer cancel()
	admin := kadm.NewClient(target(ctx).Client)
	ends, _ := admin.ListEndOffsets(ctx, topic)
	stable, _ := admin.ListCommittedOffsets(ctx, topic)
	for p, span := range r.remaining {
		if last, ok := stable.Lookup(topic, p); ok && last.Offset == span.End {
			r.unstable += max(ends[topic][p].Offset-last.Offset, 0)
		}
	}
}
