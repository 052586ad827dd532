package diagnosis

import (
	"hash/fnv"
	"strings"
	"time"
)

// Observation is a group at one moment.
type Observation struct {
	Membership
	Partitions []Partition // sorted by topic and partition
	// Backoff is set for a share group with a redelivery backoff, whose records may wait although its members work.
	Backoff bool
}

// Membership is what a coordinator knows of a group, apart from its offsets.
type Membership struct {
	Members []Member
	Stable  bool  // no rebalance is in progress
	Epoch   int32 // the generation or group epoch
	// Restores is set for a Kafka Streams application that may have to restore state before it reads its partitions.
	Restores bool
	// Shared has the partitions of a share group.
	Shared []Assignment
	// Failures are the departures by a timeout, and Restarts all others.
	Failures, Restarts Loop
}

// Readers returns the members whose partitions the group reads. Between two starts of an application that keeps crashing, that is the
// member which left last, and current is false.
func (m *Membership) Readers() (members []Member, current bool) {
	for i := range m.Members {
		if len(m.Members[i].Assigned) > 0 {
			return m.Members, true
		}
	}
	for _, l := range []*Loop{&m.Failures, &m.Restarts} {
		if l.Count > 1 {
			return []Member{l.Member}, false
		}
	}
	return nil, false
}

// Member is a member of a group.
type Member struct {
	ID       string       `json:"-"`
	ClientID string       `json:"clientId"`
	Host     string       `json:"host"`
	Assigned []Assignment `json:"-"`
	// MaxPoll is the rebalance timeout, which is max.poll.interval.ms, or 0.
	MaxPoll time.Duration `json:"-"`
}

// maxText limits the texts of clients that a diagnosis repeats.
const maxText = 120

// NewMember takes the host in Kafka's form, with a leading slash.
func NewMember(id, clientID, host string) Member {
	return Member{ID: id, ClientID: shorten(clientID), Host: strings.TrimPrefix(host, "/")}
}

// Assign adds partitions, which must not be modified afterwards.
func (m *Member) Assign(topic string, partitions []int32) {
	if len(partitions) > 0 {
		m.Assigned = append(m.Assigned, Assignment{topic, partitions})
	}
}

// Key identifies the member's client to a partition leader, which does not know its group. It is never 0. Nodes of different releases
// must compute the same key.
func (m *Member) Key() int64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(m.Host + "/" + m.ClientID)) // a hash never fails
	return int64(h.Sum64() | 1)
}

func shorten(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "..."
}

// Assignment is a set of partitions of one topic.
type Assignment struct {
	Topic      string
	Partitions []int32
}

// Partition is a partition that has a committed offset or a reader.
type Partition struct {
	Topic string
	ID    int32
	// Member is one of Membership.Readers, or nil.
	Member *Member
	// Subscribed is set if a current member subscribes to the topic.
	Subscribed bool
	// Committed is the committed offset, the start offset of a share partition, or -1.
	Committed int64
	// CommitTime changes with every commit, also of the same offset.
	CommitTime int64
	// Completed counts the records of a share partition that follow Committed, and need no further delivery.
	Completed int64
	End       int64 // the high watermark, or the due offset of a delayed topic
	// Single is set if only one record follows Committed, apart from markers.
	Single bool
	Log
}

// Log is what a partition leader knows of a reader's position.
type Log struct {
	Start int64 // the log start offset
	// Next is the offset of the first record at or after the position that every consumer receives. So it is neither a marker nor
	// aborted. It is the end of the log if there is no such record.
	Next   int64
	Stable int64 // the last stable offset
	// ExpiresIn is the number of seconds until retention can remove that record, if Expiring is set.
	ExpiresIn int32
	Expiring  bool
	// FromStart is set if the member's client has just looked up the earliest offset and not the latest one, as a consumer does with
	// auto.offset.reset=earliest.
	FromStart bool
	Fetch     Fetch // of the member's client
	// Known is false if the leader did not respond.
	Known bool
}

// Fetch is the last fetch of a client that reads forward, instead of seeking back to retry a record. The zero value means that there is none.
type Fetch struct {
	Offset int64
	Age    time.Duration
	Pacing Pacing
}

// Pacing is how a library's fetches depend on its application. Nodes exchange the values.
type Pacing int8

const (
	// UnknownPacing is that of other libraries, whose fetches prove nothing.
	UnknownPacing Pacing = iota
	// OnPoll libraries stop fetching when the application stops polling.
	OnPoll
	// Background libraries keep fetching until their buffer is full, or until they leave the group after max.poll.interval.ms.
	Background
	// OneAhead libraries keep fetching until a response has records, and then wait until the application has polled those.
	OneAhead
)

// LogInts is the length of an encoded Log.
const LogInts = 8

// Ints encodes a Log for kafkaproto.TagBacklog.
func (l *Log) Ints() []int64 {
	ints := []int64{l.Start, l.Next, l.Stable, -1, 0, l.Fetch.Offset, int64(l.Fetch.Age), int64(l.Fetch.Pacing)}
	if l.Expiring {
		ints[3] = int64(l.ExpiresIn)
	}
	if l.FromStart {
		ints[4] = 1
	}
	return ints
}

// LogOf decodes the first LogInts integers.
func LogOf(ints []int64) Log {
	return Log{
		Start: ints[0], Next: ints[1], Stable: ints[2], Expiring: ints[3] >= 0, ExpiresIn: int32(max(ints[3], 0)), FromStart: ints[4] == 1,
		Fetch: Fetch{Offset: ints[5], Age: time.Duration(ints[6]), Pacing: Pacing(ints[7])}, Known: true,
	}
}
