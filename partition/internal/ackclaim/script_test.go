package ackclaim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Each script in testdata drives one replica. The flag -rewrite updates the expected output.
//
//	start end=n [noted]               a process starts
//	lead epoch=n                      the role ends, and another begins
//	follow epoch=n [stored]
//	fail                              the leader's directory fails
//	log [end=n] [high=n]              the log end offset or the high watermark moves
//	ack end=n                         an acks=1 append that ends there wants its response
//	begin-note, note-written
//	verify offset=n [deleted]
//	truncate to=n [reset]
//	next [after=duration] [stored]    the sender looks for an update
//	respond                           to the last update
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := script{now: 1}
		datadriven.RunTest(t, path, s.run)
	})
}

type script struct {
	state   State
	replica Replica
	now     time.Duration
	sent    controller.ClaimUpdate
}

var (
	phaseNames  = [...]string{"unneeded", "opening", "opening-noted", "open", "unverified", "closing"}
	changeNames = [...]string{1: "opened", "kept", "truncated", "unverified"}
)

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	offset := func(key string, fallback kafkaproto.Offset) kafkaproto.Offset {
		n := int64(fallback)
		d.MaybeScanArgs(t, key, &n)
		return kafkaproto.Offset(n)
	}
	var out []string
	report := func(holds bool, text string) {
		if holds {
			out = append(out, text)
		}
	}
	c, r := &s.state, &s.replica
	switch d.Cmd {
	case "start":
		*r = Replica{LogEnd: offset("end", 0)}
		*c = New(kafkaproto.TopicPartition{}, r.LogEnd, d.HasArg("noted"))
	case "lead", "follow":
		c.EndRole(*r)
		r.Leads = d.Cmd == "lead"
		r.Serves = r.Leads
		r.Follows = !r.Leads
		epoch := kafkaproto.LeaderEpoch(offset("epoch", 0))
		if r.Leads {
			r.Acknowledged = r.LogEnd
			report(c.Lead(epoch), "due")
		} else {
			c.Follow(epoch, d.HasArg("stored"))
		}
	case "fail":
		r.Serves = false
	case "log":
		r.LogEnd = offset("end", r.LogEnd)
		r.HighWatermark = offset("high", r.HighWatermark)
	case "ack":
		r.LogEnd = max(r.LogEnd, offset("end", 0))
		report(c.Covers(), "acknowledged")
		if c.Covers() {
			r.Acknowledged = offset("end", 0)
		} else {
			report(true, "withheld")
			report(c.Open(s.now), "due")
		}
	case "begin-note":
		report(c.BeginNote(), "write")
	case "note-written":
		c.NoteWritten()
	case "verify":
		report(c.Verify(offset("offset", 0), d.HasArg("deleted")), "due")
	case "truncate":
		allowed, due := c.Truncate(offset("to", 0), d.HasArg("reset"))
		report(allowed, "allowed")
		report(!allowed, "waits")
		report(due, "due")
	case "next":
		var after time.Duration
		d.MaybeScanArgs(t, "after", &after)
		s.now += after
		u, due := c.Next(s.now, *r, func() bool { return d.HasArg("stored") })
		if due {
			s.sent = u
			report(true, fmt.Sprintf("send %s epoch=%d offset=%d noted=%t", changeNames[u.Change], u.LeaderEpoch, u.Offset, u.Noted))
		}
	case "respond":
		c.Responded(s.sent)
	default:
		d.Fatalf(t, "unknown command %s", d.Cmd)
	}
	report(true, "-> "+phaseNames[c.phase])
	report(c.Noted(), "(noted)")
	return strings.Join(out, " ")
}
