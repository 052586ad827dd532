package compat

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// disasters are the sections of docs/recovery.md. Each is done to three nodes under a load.
var disasters = []struct {
	name    string
	mayLose time.Duration // what was acknowledged so long before the disaster, or earlier, must be there
	within  time.Duration // from the first command to the first acknowledgement
	run     func(*rehearsal)
}{
	{"disk", 0, 10 * time.Second, loseDisk},
	{"disks", 15 * time.Second, time.Minute, loseDisks},
	{"raft", 0, 30 * time.Second, loseRaft},
	{"region", time.Second, 10 * time.Second, loseRegion},
	{"topic", 0, 10 * time.Second, loseTopic},
}

const rehearsedPartitions = 6

// rehearsal is one disaster.
type rehearsal struct {
	t             *testing.T
	c             *cluster // that serves afterwards
	store         string
	struck, began time.Time // the disaster, and the recovery
	promised      time.Time // what was acknowledged before must be there, as a command has said; zero: none has
	stopLoad      func()

	mu    sync.Mutex
	acked map[int]time.Time
}

// TestRehearse prints what each disaster has lost, and how long the recovery took (make rehearse).
func TestRehearse(t *testing.T) {
	notKafka(t)
	var mu sync.Mutex
	table := []string{"DISASTER  ACKNOWLEDGED  LOST  OLDEST LOST (MAY BE)  SERVES AFTER (TARGET)"}
	t.Cleanup(func() { t.Log("\n" + strings.Join(table, "\n")) })
	for _, d := range disasters {
		t.Run(d.name, func(t *testing.T) {
			if !full && d.name != "raft" && d.name != "region" {
				t.Skip("make rehearse does it; the tests of backups and of replaced nodes take the same steps")
			} else if !full {
				t.Parallel()
			}
			r := &rehearsal{t: t, store: "file://" + t.TempDir(), acked: map[int]time.Time{}}
			d.run(r)
			writeWords(t, r.c, "orders", rehearsedPartitions, "afterwards", rehearsedPartitions)
			took := time.Since(r.began)
			lost, oldest := r.countLost()
			reportLatency(t, "recovery", took, d.within)
			if lost > 0 && (d.mayLose == 0 || full && oldest > d.mayLose) {
				t.Errorf("%d records are lost, the oldest of %v before; the recovery took %v", lost, oldest, took)
			}
			mu.Lock()
			defer mu.Unlock()
			table = append(table, fmt.Sprintf("%-8s  %12d  %4d  %11.2f s (%2.0f s)  %12.1f s (%2.0f s)",
				d.name, len(r.acked), lost, oldest.Seconds(), d.mayLose.Seconds(), took.Seconds(), d.within.Seconds()))
		})
	}
}

// start starts the cluster and the load. In full it has 10,000 topics more (REHEARSE_TOPICS) if many is set.
func (r *rehearsal) start(many bool) {
	t := r.t
	r.c = startThree(t, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "remote.log.storage.url="+r.store, "--set", "backup.interval.ms=5000")
	createTopic(t, r.c, "orders", rehearsedPartitions)
	topics := 10_000
	fmt.Sscan(os.Getenv("REHEARSE_TOPICS"), &topics)
	var names []string
	for n := 0; full && many && n < topics; n++ {
		names = append(names, fmt.Sprint("idle-", n))
	}
	for some := range slices.Chunk(names, 1000) {
		if made, err := r.c.admin.CreateTopics(t.Context(), 1, 3, nil, some...); err != nil || made.Error() != nil {
			t.Fatal(err, made.Error())
		}
	}
	client := openClient(t, r.c, append(backSoon, kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
	ctx, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			client.Produce(ctx, kgo.StringRecord(strconv.Itoa(n)), func(_ *kgo.Record, err error) {
				r.mu.Lock()
				defer r.mu.Unlock()
				if err == nil && ctx.Err() == nil {
					r.acked[n] = time.Now()
				}
			})
			time.Sleep(2 * time.Millisecond)
		}
	})
	r.stopLoad = func() {
		cancel()
		sending.Wait()
		client.Close()
	}
	r.awaitMore()
}

// awaitMore waits for some hundred acknowledgements.
func (r *rehearsal) awaitMore() {
	count := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.acked)
	}
	before := count()
	eventually(r.t, "records are acknowledged", func() bool { return count() > before+300 })
}

// awaitBackup waits until the backup has all that is acknowledged now. A restore may go back a little from its last round.
func (r *rehearsal) awaitBackup() {
	r.promised = time.Now()
	for _, b := range r.c.nodes {
		eventually(r.t, "a round of the backup", func() bool {
			return metric(r.t, b, "streambus_backup_last_timestamp_seconds") > float64(r.promised.Unix()+3)
		})
	}
}

// strike kills nodes under the load, and removes a part of their data directories.
func (r *rehearsal) strike(part string, nodes ...*broker) {
	r.awaitMore()
	r.struck = time.Now()
	killAll(nodes...)
	if len(nodes) < clusterNodes {
		r.awaitMore()
	}
	r.stopLoad()
	for _, b := range nodes {
		if err := os.RemoveAll(filepath.Join(b.dir, part)); err != nil {
			r.t.Fatal(err)
		}
	}
	r.began = time.Now()
}

func (r *rehearsal) restoreNodes(flags ...string) {
	for _, b := range r.c.nodes {
		b.mustRun(slices.Concat([]string{"backup", "restore", r.store, "--data-dir", b.dir}, b.clusterFlags(), flags)...)
	}
	startAll(r.t, r.c.nodes...)
}

// countLost also sees that no record is there twice, and that the first ones of a new producer are.
func (r *rehearsal) countLost() (lost int, oldest time.Duration) {
	found := map[string]bool{}
	for record := range committed(r.t, r.c, "orders", rehearsedPartitions) {
		if found[string(record.Value)] {
			r.t.Errorf("%s is there twice", record.Value)
		}
		found[string(record.Value)] = true
	}
	for n := range rehearsedPartitions {
		if !found[fmt.Sprint("afterwards ", n)] {
			r.t.Errorf("record %d of the new producer is missing", n)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for n, at := range r.acked {
		if found[strconv.Itoa(n)] {
			continue
		}
		if lost, oldest = lost+1, max(oldest, r.struck.Sub(at)); at.Before(r.promised) {
			r.t.Fatalf("record %d is lost, which was acknowledged %v before the time that was promised", n, r.promised.Sub(at))
		}
	}
	return lost, oldest
}

func loseDisk(r *rehearsal) {
	r.start(false)
	r.strike(".", r.c.node(2))
	startAll(r.t, r.c.node(2))
	r.c.whole()
}

func loseDisks(r *rehearsal) {
	r.start(true)
	r.awaitBackup()
	r.strike(".", r.c.nodes...)
	r.restoreNodes()
}

func loseRaft(r *rehearsal) {
	r.start(false)
	r.awaitBackup()
	restore := "backup restore " + r.store + " --metadata --node-id 1 --data-dir "
	refusedAt(r.t, r.c, restore+r.c.node(1).dir, "has metadata")
	refusedAt(r.t, r.c, restore+r.t.TempDir(), "is not a data directory")
	r.strike("raft", r.c.nodes...)
	r.restoreNodes("--metadata")
}

func loseRegion(r *rehearsal) {
	r.start(true)
	standby := startThree(r.t)
	pairWith(r.t, r.c, standby, "--timeout 1m")
	eventually(r.t, "all is being copied", func() bool { return describeLink(r.t, standby).Stalled == 0 })
	r.strike(".", r.c.nodes...)
	r.c = standby
	r.promised = r.began.Add(-time.Duration(describeLink(r.t, standby).SecondsBehind * float64(time.Second)))
	mustAt(r.t, standby, "link promote pair")
}

func loseTopic(r *rehearsal) {
	r.start(false)
	r.stopLoad()
	r.awaitBackup()
	r.struck = time.Now()
	mustAt(r.t, r.c, "topic delete orders")
	r.began = time.Now()
	mustAt(r.t, r.c, "backup restore "+r.store+" --topic orders --to "+r.struck.Format(time.RFC3339Nano))
}
