package link

// The source cannot distinguish forwarded clients from direct ones, so each node remembers the members and batches that it has forwarded.
// Any other member of a group, and any other batch that arrives in a mirror, belongs to a direct client.

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	// directWindow is how long a direct write blocks a switch. Forwarded clients are remembered for two to four times as long.
	directWindow = 30 * time.Second
	// maxLedgerEntries limits each map. Further forwarded clients count as direct.
	maxLedgerEntries = 100_000
)

// clientKey is the hash of a member, a group's partition, a producer id, or a partition with batches that have no producer id.
// It is the same on all nodes.
type clientKey uint64

func keyOfClient(format string, args ...any) clientKey {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, format, args...)
	return clientKey(h.Sum64())
}

func memberKey(group, id string) clientKey { return keyOfClient("member %q %q", group, id) }

func commitKey(group string, at topicPartition) clientKey {
	return keyOfClient("commit %q %s", group, at)
}

func batchKey(at topicPartition, producer kafkaproto.ProducerID) clientKey {
	if producer < 0 {
		return keyOfClient("partition %s", at)
	}
	return keyOfClient("producer %d", producer)
}

// directWriter is a producer or group whose write a mirror has copied, and which this node has not forwarded.
type directWriter struct {
	Name string    `json:"name"`          // of the topic or group, for messages
	Key  clientKey `json:"key,omitempty"` // set if another node may have forwarded it
	// Inherited is set if the write is older than this node's leadership. A node that has since restarted may have forwarded it.
	Inherited bool `json:"inherited,omitempty"`
}

// transactionKey identifies one instance of a producer. One that returns to the source has to restart, and gets another epoch.
func transactionKey(producer kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) clientKey {
	return keyOfClient("transaction %d %d", producer, epoch)
}

// forwardedTransaction is the latest transaction of a producer.
type forwardedTransaction struct {
	epoch kafkaproto.ProducerEpoch
	at    time.Time
}

type clientLedger struct {
	now func() time.Time
	// maxTransaction is how long a transaction can stay open. A switch checks that the source's limit is no higher.
	maxTransaction time.Duration

	mu           sync.Mutex
	forwarded    [2]map[clientKey]int // counts of requests: since rotatedAt, and in the period before
	rotatedAt    time.Time
	direct       map[directWriter]time.Time
	transactions map[kafkaproto.ProducerID]forwardedTransaction
}

// lock also removes expired entries.
func (c *clientLedger) lock() (now time.Time) {
	c.mu.Lock()
	now = c.now()
	if c.direct == nil {
		c.direct = map[directWriter]time.Time{}
		c.transactions = map[kafkaproto.ProducerID]forwardedTransaction{}
	}
	if age := now.Sub(c.rotatedAt); age > 2*directWindow {
		c.forwarded = [2]map[clientKey]int{{}, c.forwarded[0]}
		if age > 4*directWindow {
			c.forwarded[1] = nil
		}
		c.rotatedAt = now
		maps.DeleteFunc(c.direct, func(_ directWriter, at time.Time) bool { return now.Sub(at) > directWindow })
		maps.DeleteFunc(c.transactions, func(_ kafkaproto.ProducerID, t forwardedTransaction) bool {
			return now.Sub(t.at) > c.maxTransaction+directWindow
		})
	}
	return now
}

func (c *clientLedger) note(key clientKey) {
	c.lock()
	defer c.mu.Unlock()
	if _, known := c.forwarded[0][key]; known || len(c.forwarded[0]) < maxLedgerEntries {
		c.forwarded[0][key]++
	}
}

// NoteMember implements gateway.Upstream.
func (c *clientLedger) NoteMember(group, id string) { c.note(memberKey(group, id)) }

// NoteCommit implements gateway.Upstream.
func (c *clientLedger) NoteCommit(group, topic string, partition int32) {
	c.note(commitKey(group, topicPartition{Topic: topic, Partition: partition}))
}

// NoteBatch implements gateway.Upstream.
func (c *clientLedger) NoteBatch(topic string, partition int32, producer kafkaproto.ProducerID) {
	c.note(batchKey(topicPartition{Topic: topic, Partition: partition}, producer))
}

// NoteTransaction implements forwarding.Source.
func (c *clientLedger) NoteTransaction(producer kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) {
	c.note(batchKey(topicPartition{}, producer))
	now := c.lock()
	defer c.mu.Unlock()
	if _, known := c.transactions[producer]; known || len(c.transactions) < maxLedgerEntries {
		c.transactions[producer] = forwardedTransaction{epoch, now}
	}
}

// noteCopied matches a mirror's new batches with forwarded ones. It uses the newer counts first, so that those of failed requests expire.
func (c *clientLedger) noteCopied(m *mirror, records []byte, staysAtSource func(topic string) bool) {
	now := c.lock()
	defer c.mu.Unlock()
	for b, rest, err := kafkaproto.NextBatch(records); err == nil; b, rest, err = kafkaproto.NextBatch(rest) {
		inherited := b.BaseOffset() < m.inheritedEnd
		switch key := batchKey(m.topicPartition, b.ProducerID()); {
		case b.IsControl(), b.NextOffset() <= m.from: // the first fetch of a session overlaps the mirror
		case m.Topic == kafkaproto.OffsetsTopic:
			for _, commit := range commitsIn(b) {
				if !staysAtSource(commit.Topic) {
					c.noteDirect(directWriter{"group " + commit.Group, commitKey(commit.Group, topicPartition{Topic: commit.Topic, Partition: commit.Partition}), inherited}, now)
				}
			}
		case kafkaproto.InternalTopic(m.Topic):
		case b.ProducerID() >= 0:
			c.noteDirect(directWriter{"topic " + m.Topic, key, inherited}, now)
		case c.forwarded[0][key] > 0:
			c.forwarded[0][key]--
		case c.forwarded[1][key] > 0:
			c.forwarded[1][key]--
		default:
			c.noteDirect(directWriter{Name: "topic " + m.Topic, Inherited: inherited}, now)
		}
	}
}

// noteDirect skips a writer that this node forwards. c.mu is held.
func (c *clientLedger) noteDirect(w directWriter, now time.Time) {
	if c.forwarded[0][w.Key]+c.forwarded[1][w.Key] > 0 {
		return
	}
	if len(c.direct) >= maxLedgerEntries {
		w = directWriter{Name: "too many clients to list"}
	}
	c.direct[w] = now
}

// commitsIn returns the offset commits in a batch of __consumer_offsets.
func commitsIn(b kafkaproto.Batch) (commits []kmsg.OffsetCommitKey) {
	_ = kafkaproto.Records(b, func(r kafkaproto.Record) error { // a corrupt batch stops the mirror
		var key kmsg.OffsetCommitKey
		if r.Value != nil && key.ReadFrom(r.Key) == nil && key.Version <= 1 {
			commits = append(commits, key)
		}
		return nil
	})
	return commits
}

// clientReport is the response to opClients.
type clientReport struct {
	Forwarded    []clientKey    `json:"forwarded"`
	Direct       []directWriter `json:"direct"`
	Transactions []clientKey    `json:"transactions,omitempty"` // by transactionKey; none from release 0.7.0
}

func (c *clientLedger) report() (out clientReport) {
	now := c.lock()
	defer c.mu.Unlock()
	out.Forwarded = slices.AppendSeq(slices.Collect(maps.Keys(c.forwarded[0])), maps.Keys(c.forwarded[1]))
	for producer, t := range c.transactions {
		out.Transactions = append(out.Transactions, transactionKey(producer, t.epoch))
	}
	for writer, at := range c.direct {
		if now.Sub(at) <= directWindow {
			out.Direct = append(out.Direct, writer)
		}
	}
	return out
}

func (s *Service) reportClients(context.Context, *request) (any, error) {
	return s.upstream.report(), nil
}
