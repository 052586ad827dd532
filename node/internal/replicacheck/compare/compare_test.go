package compare

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
)

// cluster has a log of one-record batches for each of the brokers 1, 2 and so on. A record is "k=v", a tombstone "k=", a record without a
// key "=v", an aborted record "k=v!", a marker "M", or a gap "_". Its index is its offset.
type cluster struct {
	logs      [][]string
	starts    map[int32]kafkaproto.Offset
	compacted bool
	pageSize  kafkaproto.Offset
	between   func() // runs before each query
}

func newCluster(compacted bool, logs ...string) *cluster {
	c := &cluster{compacted: compacted, pageSize: 100, starts: map[int32]kafkaproto.Offset{}, between: func() {}}
	for _, l := range logs {
		c.logs = append(c.logs, strings.Fields(l))
	}
	return c
}

func batchOf(offset kafkaproto.Offset, record string) kafkaproto.Batch {
	if record == "M" {
		b := kafkaproto.ControlBatch(kafkaproto.ControlAbort, 1, 0, 0, 0)
		b.SetBaseOffset(offset)
		return b
	}
	orNull := func(s string) []byte {
		if s == "" {
			return nil
		}
		return []byte(s)
	}
	key, value, _ := strings.Cut(strings.TrimSuffix(record, "!"), "=")
	builder := kafkaproto.NewBuilder()
	builder.BaseOffset = offset
	builder.Append(kafkaproto.Record{Key: orNull(key), Value: orNull(value)})
	b, _ := builder.Batch()
	return b
}

func (c *cluster) Query(broker int32, q Query, buffer []byte) (Page, error) {
	c.between()
	start := c.starts[broker]
	q.To = min(q.To, q.From+c.pageSize)
	s := NewScanner(q, buffer)
	for offset := max(q.From, start); offset < q.To; offset++ {
		if record := c.logs[broker-1][offset]; record != "_" {
			if _, err := s.Add(batchOf(offset, record), strings.HasSuffix(record, "!")); err != nil {
				return Page{}, err
			}
		}
	}
	page := s.Page()
	page.Start = start
	page.Compacted = c.compacted
	return page, nil
}

func (c *cluster) End(bool) (kafkaproto.Offset, error) { return kafkaproto.Offset(len(c.logs[0])), nil }

func (c *cluster) compare(t *testing.T, maxSuspects int) Outcome {
	t.Helper()
	o, err := Compare(c, Options{Brokers: []int32{1, 2, 3, 4, 5}[:len(c.logs)], MaxSuspects: maxSuspects, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestCompare(t *testing.T) {
	const (
		missing = "the record at offset 1: present on brokers 1 and 2, missing on broker 3"
		extra   = "the record at offset 1: present on broker 3, missing on brokers 1 and 2"
		changed = "the record at offset 1: present on brokers 1 and 2, different on broker 3"
	)
	for _, c := range []struct{ name, majority, third, normal, compacted string }{
		{"equal", "a=1 b=1 a=2", "a=1 b=1 a=2", "", ""},
		{"empty", "", "", "", ""},
		{"missing", "a=1 b=1 c=1", "a=1 _ c=1", missing, missing},
		{"missing at the end", "a=1 b=1", "a=1 _", missing, missing},
		{"extra", "a=1 _ c=1", "a=1 b=1 c=1", extra, extra},
		{"changed value", "a=1 b=1 c=1", "a=1 b=2 c=1", changed, changed},
		{"changed key", "a=1 b=1 c=1", "a=1 x=1 c=1", changed, changed},
		{"changed to a tombstone", "a=1 b=1", "a=1 b=", changed, changed},
		{"overwritten", "a=1 b=1 b=2", "a=1 _ b=2", missing, ""},
		{"changed and overwritten", "a=1 b=1 b=2", "a=1 b=9 b=2", changed, ""},
		{"older value resurfaces", "a=1 a=2 b=1", "a=1 _ b=1", missing, missing},
		{"expired tombstone", "_ a= b=1", "_ _ b=1", missing, ""},
		{"lost tombstone", "a=1 a= b=1", "a=1 _ b=1", missing, missing},
		{"extra tombstone", "a=1 _ b=1", "a=1 a= b=1", extra, extra},
		{"lost tombstone that has expired elsewhere", "b=1 _ _", "b=1 a=1 _", extra, extra},
		{"lost repeated tombstone", "a= a= b=1", "a= _ b=1", missing, ""},
		{"aborted", "a=1 a=2! M", "a=1 _ M", missing, ""},
		{"marker", "a=1 M b=1", "a=1 _ b=1", missing, ""},
		{"no key", "a=1 =1 b=1", "a=1 _ b=1", missing, ""},
		{"overwritten only by an aborted record", "a=1 b=1 b=2! M", "a=1 _ b=2! M", missing, missing},
		{"aborted record looks committed", "a=1 b=1! c=1", "a=1 b=1 c=1", "", extra},
		{"several", "a=1 b=1 c=1 d=1 e=1", "a=1 _ _ d=1 _", "3 records at offsets 1-4: present on brokers 1 and 2, missing on broker 3",
			"3 records at offsets 1-4: present on brokers 1 and 2, missing on broker 3"},
	} {
		for compacted, want := range map[bool]string{false: c.normal, true: c.compacted} {
			for _, limit := range []int{1, 2, 100} {
				replicas := newCluster(compacted, c.majority, c.majority, c.third)
				replicas.pageSize = kafkaproto.Offset(limit)
				if got := fmt.Sprint(replicas.compare(t, limit).Differences); got != "["+want+"]" {
					t.Errorf("%s (compacted = %v, limit = %d): got %s, want [%s]", c.name, compacted, limit, got, want)
				}
			}
		}
	}
}

func TestOffsetsBelowAnyLogStartAreNotCompared(t *testing.T) {
	c := newCluster(false, "a=1 b=1 c=1 d=1", "a=1 b=1 c=1 d=1")
	c.pageSize = 1
	c.between = func() { c.starts[2] = min(c.starts[2]+1, 3) }
	if o := c.compare(t, 1); len(o.Differences) > 0 || o.Start != 3 || o.End != 4 {
		t.Errorf("got %+v", o)
	}
}

func TestCompactionEnabledDuringTheCheck(t *testing.T) {
	c := newCluster(false, "a=1 b=1 b=2", "a=1 b=1 b=2")
	c.pageSize = 1
	queries := 0
	c.between = func() {
		if queries++; queries == 4 {
			c.compacted = true
			c.logs[1][1] = "_"
		}
	}
	if o := c.compare(t, 1); len(o.Differences) > 0 || !o.Compacted {
		t.Errorf("got %+v", o)
	}
}

// clean compacts a log below an offset, and lets its tombstones expire at once.
func clean(records []string, below int) {
	seen := map[string]bool{}
	for i := below - 1; i >= 0; i-- {
		key, value, _ := strings.Cut(records[i], "=")
		if strings.HasSuffix(value, "!") {
			records[i] = "_"
			continue
		}
		if seen[key] || value == "" {
			records[i] = "_"
		}
		seen[key] = true
	}
}

// Between any two queries, records are written and replicas compact. Only the loss of the key z, which nothing overwrites, may be found.
func TestConcurrentCompactionCausesNoFalseResult(t *testing.T) {
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := newCluster(true, "z=1", "z=1", "z=1")
		want := "[]"
		if seed%3 == 0 {
			c.logs[2][0] = "_"
			want = "[the record at offset 0: present on brokers 1 and 2, missing on broker 3]"
		}
		write := func() {
			record := fmt.Sprintf("k%d=%s", r.IntN(8), []string{"1", "2", "3", "", "4!"}[r.IntN(5)])
			for i := range c.logs {
				c.logs[i] = append(c.logs[i], record)
			}
		}
		for range 20 {
			write()
		}
		c.pageSize = kafkaproto.Offset(1 + r.IntN(8))
		c.between = func() {
			if r.IntN(3) == 0 && len(c.logs[0]) < 80 {
				write()
			}
			if r.IntN(6) == 0 {
				clean(c.logs[r.IntN(3)], r.IntN(len(c.logs[0])+1))
			}
		}
		if got := fmt.Sprint(c.compare(t, 1+r.IntN(8)).Differences); got != want {
			t.Fatalf("seed %d: got %s, want %s", seed, got, want)
		}
	}
}

func TestPageEndsInsideALargeBatch(t *testing.T) {
	builder := kafkaproto.NewBuilder()
	for range maxPageRecords + 5 {
		builder.Append(kafkaproto.Record{})
	}
	b, _ := builder.Batch()
	var records []int
	for q := (Query{To: b.NextOffset(), Records: true}); q.From < q.To; {
		s := NewScanner(q, nil)
		if more, err := s.Add(b, false); more || err != nil {
			t.Fatal(more, err)
		}
		records = append(records, len(s.Page().Fingerprints)/fingerprintBytes)
		q.From = s.Page().Next
	}
	if !slices.Equal(records, []int{maxPageRecords, 5}) {
		t.Errorf("records per page: %v", records)
	}
}

func TestUnreadableBatchHasAFingerprintPerOffset(t *testing.T) {
	for name, bad := range badbatch.Unreadable(5) {
		s := NewScanner(Query{To: 100, Records: true}, nil)
		if more, err := s.Add(bad, false); !more || err != nil || len(s.Page().Fingerprints) != badbatch.Offsets*fingerprintBytes {
			t.Errorf("%s: %d bytes of fingerprints, %v, %v", name, len(s.Page().Fingerprints), more, err)
		}
	}
}

func TestJudge(t *testing.T) {
	const good, bad = "a=1 b=1 c=1", "a=1 _ c=1"
	three, five := Assignment{Replicas: 3, Leader: 1}, Assignment{Replicas: 5, Leader: 1}
	for _, c := range []struct {
		name         string
		replicas     *cluster
		assignment   Assignment
		discardExtra bool
		want         string
	}{
		{"follower", newCluster(false, good, good, bad), three, false, "{3 1}"},
		{"leader", newCluster(false, bad, good, good), three, false, "{1 1}"},
		{"compacted", newCluster(true, good, bad, good), three, false, "{2 0}"},
		{"two replicas", newCluster(false, good, bad), Assignment{Replicas: 2}, true, "no majority of the 2 replicas"},
		{"three of five compared", newCluster(false, good, good, bad), five, true, "no majority of the 5 replicas"},
		{"three versions", newCluster(false, good, bad, "a=1 b=2 c=1"), three, true, "no majority of the 3 replicas"},
		{"two of three wrong", newCluster(false, good, bad, "_ b=1 c=1"), three, true, "no majority is intact"},
		{"two followers of five", newCluster(false, good, good, good, bad, bad), five, false, "{4 1}"},
		{"leader and follower of five", newCluster(false, bad, good, good, good, bad), five, false, "move the leadership"},
		{"last copy", newCluster(false, bad, bad, good), three, false, "may be on broker 3"},
		{"last copy, compacted", newCluster(true, bad, bad, good), three, false, "may be on broker 3"},
		{"last copy discarded", newCluster(false, bad, bad, good), three, true, "{3 1}"},
		{"reassignment", newCluster(false, good, good, bad), Assignment{Replicas: 3, Reassigning: true}, true, "being reassigned"},
	} {
		repair, err := Judge(c.replicas.compare(t, 10), c.assignment, c.discardExtra)
		got := fmt.Sprint(repair)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
