package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	backupOrders  = "orders"
	backupPairs   = "pairs"
	backupGroup   = "copiers"
	backupInputs  = 4 // partitions
	backupOutputs = 6
)

// TestBackupRestoresCluster removes all disks of a cluster at once, while group members consume orders and produce two records for each in
// one transaction. After the restore, the group has consumed exactly the orders that have both records, and all records acknowledged 15 s
// before the loss are present.
func TestBackupRestoresCluster(t *testing.T) {
	parallel(t)
	notKafka(t)
	store := "file://" + t.TempDir()
	c := startThree(t, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "remote.log.storage.url="+store, "--set", "backup.interval.ms=5000",
		"--set", "transaction.max.timeout.ms=10000", "--set", "group.initial.rebalance.delay.ms=0")
	createTopic(t, c, backupOrders, backupInputs)
	createTopic(t, c, backupPairs, backupOutputs)
	createTopic(t, c, "latest", 1, "cleanup.policy", "compact")
	over, end := context.WithCancel(t.Context())
	var working sync.WaitGroup
	acked := newAcked()
	working.Go(func() { sendOrders(over, t, c, acked, 2*time.Millisecond) })
	for i := range 3 {
		working.Go(func() { copyOrders(over, t, c, i) })
	}
	eventually(t, "each partition has an acknowledged order", func() bool { return acked.partitions() == backupInputs })
	runs := 17 * time.Second
	if full {
		runs = 5 * time.Minute
	}
	time.Sleep(runs) // the first orders must be older than the 15 s that a restore may lose
	lost := time.Now()
	var killing sync.WaitGroup
	for _, b := range c.nodes {
		killing.Go(b.kill9)
	}
	killing.Wait()
	end()
	working.Wait()
	for _, b := range c.nodes {
		if err := os.RemoveAll(b.dir); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range c.nodes {
		args := slices.Concat([]string{"backup", "restore", store, "--data-dir", b.dir}, b.clusterFlags())
		out, err := exec.Command(b.program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("restore of node %d: %v\n%s", b.id, err, out)
		}
		t.Logf("%s", out)
	}
	for _, b := range c.nodes {
		b.exec()
	}
	for _, b := range c.nodes {
		b.waitReady(readyWithin)
	}
	c.whole()
	acked.judge(t, c, lost.Add(-15*time.Second))
	judgePairs(t, c)
	finishPairs(t, c)
	eventually(t, "no transaction hangs", func() bool {
		out, err := exec.Command(c.nodes[0].program, "txn", "find-hanging", "--max-transaction-timeout", "0s", "-b", c.nodes[0].addr).Output()
		return err == nil && bytes.Count(out, []byte("\n")) <= 1 // the titles
	})
}

// acked are the orders that were acknowledged, by partition, with the time of the last one in each second.
type acked struct {
	mu   sync.Mutex
	ends map[int32]map[int64]int64 // by partition: ends by second
}

func newAcked() *acked { return &acked{ends: map[int32]map[int64]int64{}} }

func (a *acked) add(r *kgo.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ends[r.Partition] == nil {
		a.ends[r.Partition] = map[int64]int64{}
	}
	now := time.Now().Unix()
	a.ends[r.Partition][now] = max(a.ends[r.Partition][now], r.Offset+1)
}

func (a *acked) partitions() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.ends)
}

// judge checks that all is there that was acknowledged before a time.
func (a *acked) judge(t *testing.T, c *cluster, before time.Time) {
	t.Helper()
	ends := endOffsets(t, c, backupOrders, backupInputs)
	for p, bySecond := range a.ends {
		want := int64(0)
		for second, end := range bySecond {
			if second < before.Unix() {
				want = max(want, end)
			}
		}
		if want == 0 {
			t.Errorf("no order of partition %d was acknowledged in time", p)
		}
		if ends[p] < want {
			t.Errorf("partition %d ends at %d, and %d was acknowledged 15 s before the loss", p, ends[p], want)
		}
	}
}

func sendOrders(over context.Context, t *testing.T, c *cluster, a *acked, pause time.Duration) {
	client := openClient(t, c, append(backSoon, kgo.DefaultProduceTopic(backupOrders), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	for n := 0; over.Err() == nil; n++ {
		r := kgo.StringRecord(strconv.Itoa(n))
		r.Partition = int32(n % backupInputs)
		client.Produce(over, r, func(r *kgo.Record, err error) {
			if err == nil {
				a.add(r)
			}
		})
		latest := kgo.KeyStringRecord(strconv.Itoa(n%100), strconv.Itoa(n))
		latest.Topic = "latest"
		client.Produce(over, latest, nil)
		time.Sleep(pause)
	}
}

// copyOrders writes two records for each order, and commits its offset, in one transaction.
func copyOrders(over context.Context, t *testing.T, c *cluster, i int) {
	s, err := kgo.NewGroupTransactSession(slices.Concat(backSoon, []kgo.Opt{
		kgo.SeedBrokers(seeds(c)...), kgo.TransactionalID(fmt.Sprintf("copier-%d", i)), kgo.ConsumerGroup(backupGroup), kgo.ConsumeTopics(backupOrders),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DefaultProduceTopic(backupPairs),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.SessionTimeout(6 * time.Second), kgo.TransactionTimeout(10 * time.Second),
	})...)
	if err != nil {
		t.Error(err)
		return
	}
	defer s.Close()
	for over.Err() == nil {
		fetches := s.PollRecords(over, 50)
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return
		}
		fetches.EachRecord(func(r *kgo.Record) {
			for half := range 2 {
				out := kgo.StringRecord(fmt.Sprintf("%d/%d", r.Partition, r.Offset))
				out.Partition = int32((int(r.Offset) + half*3) % backupOutputs)
				s.Produce(over, out, nil)
			}
		})
		if _, err := s.End(over, kgo.TryCommit); err != nil && over.Err() == nil && !errors.Is(err, context.Canceled) {
			t.Logf("copier %d: %v", i, err)
		}
	}
}

// finishPairs has the same members copy the rest.
func finishPairs(t *testing.T, c *cluster) {
	t.Helper()
	over, end := context.WithCancel(t.Context())
	var working sync.WaitGroup
	for i := range 3 {
		working.Go(func() { copyOrders(over, t, c, i) })
	}
	admin := kadm.NewClient(openClient(t, c, backSoon...))
	ends := endOffsets(t, c, backupOrders, backupInputs)
	eventually(t, "the group has read all orders", func() bool {
		offsets, err := admin.FetchOffsets(t.Context(), backupGroup)
		for p, end := range ends {
			o, ok := offsets.Lookup(backupOrders, int32(p))
			if err != nil || !ok || o.At < end {
				return false
			}
		}
		return true
	})
	end()
	working.Wait()
	judgePairs(t, c)
}

// judgePairs checks that the orders that the group has read are those with two records.
func judgePairs(t *testing.T, c *cluster) {
	t.Helper()
	pairs := map[string]int{}
	for r := range committed(t, c, backupPairs, backupOutputs) {
		pairs[string(r.Value)]++
	}
	offsets, err := kadm.NewClient(openClient(t, c, backSoon...)).FetchOffsets(t.Context(), backupGroup)
	if err != nil {
		t.Fatal(err)
	}
	ends := endOffsets(t, c, backupOrders, backupInputs)
	var found findings
	read := 0
	for p, end := range ends {
		at := int64(0)
		if o, ok := offsets.Lookup(backupOrders, int32(p)); ok {
			at = o.At
		}
		if at > end {
			found.add("the group is at %d of partition %d, which ends at %d", at, p, end)
		}
		for n := range max(end, at) {
			switch times := pairs[fmt.Sprintf("%d/%d", p, n)]; {
			case n < at && times != 2:
				found.add("order %d/%d was read, and has %d records", p, n, times)
			case n >= at && times != 0:
				found.add("order %d/%d was not read, and has %d records", p, n, times)
			}
		}
		read += int(at)
	}
	t.Logf("%d orders of %v were copied", read, ends)
	if read == 0 {
		found.add("nothing was copied")
	}
	if !found.none() {
		t.Errorf("%v", &found)
	}
}
