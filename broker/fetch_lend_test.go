package broker

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Files lent to a follower's socket are returned when the follower reports that it has received all responses. The
// report is ignored while another fetch of the session is in progress, because that response may lend files again.
func TestLentFilesAreReturnedOnAllReceived(t *testing.T) {
	for name, c := range map[string]struct {
		follower, reportsReceived, otherFetch, returned bool
	}{
		"it says so":             {follower: true, reportsReceived: true, returned: true},
		"it does not":            {follower: true},
		"another fetch is there": {follower: true, reportsReceived: true, otherFetch: true},
		"a client says so":       {reportsReceived: true},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			b := startBroker(t)
			b.mem.SetHoleAlignment(0) // the log cannot ask the kernel whether the pages are in use
			b.createTopic("t", 1)
			b.createTopic("other", 1)
			cl := b.dial()
			for range 6 { // more than one WAL file holds
				cl.mustProduce("t", 0, strings.Repeat("x", 900<<10))
			}
			read := b.partition("t", 0).Read(partition.ReadRequest{MaxBytes: 1 << 20, ReplicaID: -1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}).Read
			s := newFetchSession(false, c.follower)
			s.put(partitionKey{name: "t"})
			s.put(partitionKey{name: "other"})
			spans, err := read.Spans()
			must(t, err)
			lent := spans[0].File.Name()
			s.loan.Lend(read)
			read.Release()
			now := b.env.Clock.Now()
			b.server.sessions.Add(&s.entry, s.size(), now)
			req := sessionFetch(12, s.entry.ID(), 1)
			if c.reportsReceived {
				req.UnknownTags.Set(kafkaproto.TagAllReceived, nil)
			}
			if c.otherFetch {
				previous := newFetch(b.server, &request{conn: &conn{s: b.server}}, sessionFetch(12, s.entry.ID(), 1))
				previous.completed = true
				if _, _, err := b.server.sessions.BeginFetch(s.entry.ID(), 1, false, now, previous); err != nil {
					t.Fatal(err)
				}
				req.SessionEpoch = 2
			}
			must(t, newFetch(b.server, &request{conn: &conn{s: b.server}}, req).openSession(req))
			b.deleteTopic("t")
			testwait.Until(t, "a file is removed", func() bool {
				must(t, b.engine.Retain())
				return b.engine.Stats().Unlinks > 0
			})
			if _, err := b.mem.Size(lent); err == nil {
				t.Fatalf("%s was not removed", lent)
			}
			if _, err := b.mem.Size(lent + ".spare"); (err == nil) != c.returned {
				t.Errorf("%s is kept to be written again: %t", lent, err == nil)
			}
		})
	}
}

func TestAFetchHasATag(t *testing.T) {
	req := kmsg.NewPtrFetchRequest()
	if kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived) {
		t.Error("none was set")
	}
	req.Version = 18
	req.UnknownTags.Set(7, []byte("x"))
	req.UnknownTags.Set(kafkaproto.TagAllReceived, nil)
	again := kmsg.NewPtrFetchRequest()
	again.Version = 18
	must(t, again.ReadFrom(req.AppendTo(nil)))
	if !kafkaproto.HasTag(&again.UnknownTags, kafkaproto.TagAllReceived) || kafkaproto.HasTag(&again.UnknownTags, 8) {
		t.Error("what was sent did not come")
	}
}
