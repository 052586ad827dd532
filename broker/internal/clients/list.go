package clients

import (
	"math"
	"slices"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
)

// List returns the clients that a request selects, as the response of a node.
func (t *Table) List(r *clientlist.Request, node int32, now monotime.Instant) clientlist.Response {
	t.mu.Lock()
	all, droppedAt := t.all(), t.droppedAt
	t.mu.Unlock()
	all = slices.DeleteFunc(all, func(c *Client) bool { return !r.Selects(c.key.ID, c.key.Host, c.key.Principal) })
	entries := make([]clientlist.Client, 0, len(all))
	mayMissTopic := false
	for _, c := range all {
		entry, usesTopic := c.describe(r.Topic, now)
		if usesTopic {
			entry.Nodes = []int32{node}
			entries = append(entries, entry)
		} else if entry.TopicsTruncated {
			mayMissTopic = true
		}
	}
	var resp clientlist.Response
	resp.Clients, resp.Truncated = clientlist.Merge(r, entries)
	if droppedAt != 0 && now.Sub(droppedAt) < clientlist.Retention {
		resp.Gaps = append(resp.Gaps, clientlist.Gap{Node: node, Reason: "it has dropped the least active disconnected clients, to stay within its memory budget"})
	}
	if mayMissTopic {
		resp.Gaps = append(resp.Gaps, clientlist.Gap{Node: node, Reason: "some clients use more topics than it can track, and may use this one"})
	}
	return resp
}

// describe returns the client's entry. If topic is not empty, the entry omits all other topics, and usesTopic is false if that leaves none.
func (c *Client) describe(topic string, now monotime.Instant) (entry clientlist.Client, usesTopic bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seconds := max(now.Sub(c.markedAt[0]).Seconds(), 1)
	if c.refs == 0 && !c.otherIDs { // short jobs that ran one after another must not add up as if they had overlapped
		seconds = max(seconds, markInterval.Seconds())
	}
	entry = clientlist.Client{
		ID: c.key.ID, OtherIDs: c.otherIDs, Host: c.key.Host, Principal: c.key.Principal,
		Software: slices.Clone(c.software), Listeners: slices.Clone(c.listeners),
		Connections: int32(c.connections), ConnectionRate: c.connects.rate(seconds), RequestRate: c.requests.rate(seconds),
		ThrottleMs: c.throttled.Milliseconds(), IdleMs: ageMs(c.lastSeen.Load(), now),
	}
	entry.Writes, entry.WriteByteRate = c.writes.describe(topic, seconds, now)
	entry.Reads, entry.ReadByteRate = c.reads.describe(topic, seconds, now)
	overflowed := max(c.writes.overflow.lastUsed.Load(), c.reads.overflow.lastUsed.Load())
	entry.TopicsTruncated = overflowed != 0 && now.Sub(overflowed) < clientlist.Retention
	usesTopic = topic == "" || len(entry.Writes)+len(entry.Reads) > 0
	for _, f := range slices.Backward(c.failures) {
		if topic != "" && f.ResourceType == clientlist.OnTopic {
			if f.Resource != topic {
				continue
			}
			usesTopic = true
		}
		f.AgeMs = ageMs(f.at, now)
		entry.Errors = append(entry.Errors, f.Error)
	}
	return entry, usesTopic
}

func ageMs(then, now monotime.Instant) int64 { return max(now.Sub(then).Milliseconds(), 0) }

// acksNames is indexed by acks plus one.
var acksNames = [...]string{"all", "0", "1"}

// describe returns all topics, or only the named one, and their byte rate.
func (s *topicSet) describe(only string, seconds float64, now monotime.Instant) (topics []clientlist.Topic, byteRate int64) {
	if only == "" {
		byteRate = int64(math.Ceil(s.overflow.bytes.rate(seconds)))
	}
	for _, u := range s.list() {
		if only != "" && u.topic != only {
			continue
		}
		t := clientlist.Topic{
			Topic: u.topic, ByteRate: int64(math.Ceil(u.bytes.rate(seconds))), Bytes: u.bytes.total.Load(), IdleMs: ageMs(u.lastUsed.Load(), now),
			RecordRate: u.records.rate(seconds), Records: u.records.total.Load(), Batches: u.batches.Load(),
		}
		settings := u.settings.Load()
		for codec := kafkaproto.CodecNone; codec.Valid(); codec++ {
			if settings&(1<<uint(codec)) != 0 {
				t.Codecs = append(t.Codecs, codec.String())
			}
		}
		for i, name := range acksNames {
			if settings&(1<<uint(firstAcksBit+i)) != 0 {
				t.Acks = append(t.Acks, name)
			}
		}
		topics = append(topics, t)
		byteRate += t.ByteRate
	}
	return topics, byteRate
}
