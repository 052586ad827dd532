package partition

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

const delayKey = "delivery.delay.ms"

// wantDue checks that every consumer path sees exactly the one-letter records in want.
func wantDue(t *testing.T, p *Partition, want string) {
	t.Helper()
	end := kafkaproto.Offset(len(want))
	for _, committed := range []bool{false, true} {
		r := fetch(0)
		r.ReadCommitted = committed
		res := p.Read(r)
		if got := strings.Join(values(t, res), ""); got != want || res.HighWatermark != end || res.LastStable != end {
			t.Fatalf("read %q with high watermark %d and last stable offset %d, want %q", got, res.HighWatermark, res.LastStable, want)
		}
		for _, timestamp := range []int64{LatestTimestamp, MaxTimestamp, 0} {
			got, err := p.ListOffset(ListRequest{Timestamp: timestamp, ReadCommitted: committed, CurrentLeaderEpoch: -1})
			atEnd := timestamp == LatestTimestamp || timestamp == 0 && end == 0 // a time finds the first waiting record
			if err != nil || got.Offset > end || (got.Offset == end) != atEnd {
				t.Fatalf("ListOffset(%d) = %d, %v; the due offset is %d", timestamp, got.Offset, err, end)
			}
		}
		if bytes := p.Available(end, committed); bytes != 0 {
			t.Fatalf("%d bytes are available at the due offset", bytes)
		}
	}
}

// wantWake checks that change fires a consumer's waiter.
func wantWake(t *testing.T, p *Partition, change func()) {
	t.Helper()
	var fired atomic.Bool
	p.Wait(NewOneTimeWaiter(func() { fired.Store(true) }))
	change()
	testwait.Idle(t, "the waiter fires", fired.Load)
}

func TestDelayedRecordsBecomeDueInOrder(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("t", delayKey, "1000")
		n.send(p, -1, batch("a", "b")).waitOK()
		n.advance(time.Second)
		n.send(p, -1, batch("c")).waitOK()
		wantDue(t, p, "")
		if w, _ := p.Gate.Waiting(); w != (kafkaproto.Waiting{Records: 3, NextDue: testTime + 1001}) {
			t.Errorf("waiting: %+v", w)
		}
		wantWake(t, p, func() { n.advance(time.Millisecond) })
		wantDue(t, p, "ab")
		if u := p.FindUnread(0, 2); u.Search != SearchFound || u.Since != testTime+1000 {
			t.Errorf("the lag does not count from the due time: %+v", u)
		}

		n.restart()
		p = n.partition(p.id.Topic, 0)
		wantDue(t, p, "ab")
		n.happen(setConfigs("t", delayKey, "5000")...)
		wantDue(t, p, "")
		if res := p.Read(fetch(2)); len(values(t, res)) > 0 || res.HighWatermark != 2 {
			t.Errorf("past the due offset: %+v", res)
		}
		if to, err := p.DeleteRecords(-1); to != 0 || err != nil {
			t.Errorf("deleting up to the end removed waiting records: %d, %v", to, err)
		}
		wantWake(t, p, func() { n.happen(setConfigs("t", delayKey, "0")...) })
		wantDue(t, p, "abc")
	})
}

func TestLookupByTimeUsesDueTimes(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("t", delayKey, "2500")
		for _, value := range []string{"a", "b", "c", "d"} {
			n.send(p, -1, batch(value)).waitOK()
			n.advance(time.Second)
		}
		wantDue(t, p, "ab")
		for _, row := range []struct {
			at        kafkaproto.Timestamp // relative to the first append, like timestamp
			undelayed bool
			offset    kafkaproto.Offset
			timestamp kafkaproto.Timestamp
		}{
			{at: 1, offset: 0, timestamp: 2501},
			{at: 2501, offset: 0, timestamp: 2501}, // the due time that Waiting has reported
			{at: 2502, offset: 1, timestamp: 3501},
			{at: 4000, offset: 2, timestamp: 4501}, // now
			{at: 5000, offset: 2, timestamp: 5501}, // not past the due offset
			{at: 5502, offset: -1, timestamp: -1 - testTime},
			{at: 1, undelayed: true, offset: 1, timestamp: 1000},
			{at: 3000, undelayed: true, offset: 3, timestamp: 3000},
		} {
			got, err := p.ListOffset(ListRequest{Timestamp: int64(testTime + row.at), Undelayed: row.undelayed, CurrentLeaderEpoch: -1})
			if err != nil || got.Offset != row.offset || got.Timestamp != testTime+row.timestamp {
				t.Errorf("%+v: got %+v, %v", row, got, err)
			}
		}
	})
}

func TestDelayOfExistingCreateTimeBatches(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("t")
		for i, age := range []kafkaproto.Timestamp{5000, -600_000, 0, 5000} {
			b := kafkaproto.NewBuilder()
			b.Append(kafkaproto.Record{Timestamp: testTime - age, Value: []byte{'a' + byte(i)}})
			records, err := b.Batch()
			n.must(err)
			n.send(p, -1, records).waitOK()
		}
		n.happen(setConfigs("t", delayKey, "1000")...)
		wantDue(t, p, "ab") // a future timestamp does not block; an older batch does not overtake
		n.advance(1001 * time.Millisecond)
		wantDue(t, p, "abcd")
	})
}

func TestRetentionSparesDelayedRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, limit := range []string{"retention.bytes", "retention.ms"} {
			n := startNode(t, "always")
			p := n.one("t", delayKey, "1000", limit, "0")
			n.send(p, -1, batch("a")).waitOK()
			for _, want := range []string{"", "a"} {
				n.advance(900 * time.Millisecond)
				n.must(n.engine.Retain())
				wantDue(t, p, want)
			}
			n.advance(900 * time.Millisecond)
			testwait.Idle(t, limit+" applies after the grace period", func() bool {
				n.must(n.engine.Retain())
				return p.Status().Start == 1
			})
		}
	})
}

func TestCompactionSparesDelayedRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("t", delayKey, "86400000", "cleanup.policy", "compact", "segment.ms", "1", "min.cleanable.dirty.ratio", "0")
		for _, value := range []string{"a", "b", "c", "d", "e"} { // all with the same key
			n.send(p, -1, batch(value)).waitOK()
			n.advance(time.Second)
		}
		all := fetch(0)
		all.Undelayed = true
		n.advance(25 * time.Hour)
		for _, value := range []string{"f", "g", "h"} {
			n.send(p, -1, batch(value)).waitOK()
			n.advance(time.Second)
		}
		n.advance(log.DefaultCleanInterval)
		if got := strings.Join(values(t, p.Read(all)), ""); got != "efgh" {
			t.Errorf("the log has %q, want the last due value and all waiting ones", got)
		}
	})
}

func TestFollowerReplicatesAtOnceAndDelaysConsumers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", byRack, "replica.lag.time.max.ms=600000")
		id := part(c.topic("t", 1, delayKey, "3600000"), 0)
		c.mustProduce(id, "a")
		follower := c.on(2, id)
		var res ReadResult
		testwait.Until(t, "the follower serves consumers", func() bool {
			committed := follower.Status().HighWatermark == 1
			res = follower.Read(nearNode2(0))
			return committed && res.Read != nil
		})
		if got := values(t, res); len(got) > 0 || res.HighWatermark != 0 {
			t.Errorf("read %q with high watermark %d", got, res.HighWatermark)
		}
	})
}
