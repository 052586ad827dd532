package diskless

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

// leaders are quiet partitions of one node, whose WAL objects are mostly filled by a busy one, and do not stay in the cache.
type leaders struct {
	*cluster
	s        *Service
	logs     []*log.Log
	segments []*Segments
	stored   [][]kafkaproto.Batch // by partition and offset
}

func newLeaders(t *testing.T, partitions int) *leaders {
	c := newCluster(t)
	n := &leaders{cluster: c, s: c.service(func(o *Options) { o.UploadBytes, o.MemoryBytes = 256<<10, 4<<20 })}
	n.s.merger.roundBytes = 400_000
	n.logs = c.newLogs(n.s, partitions)
	n.stored = make([][]kafkaproto.Batch, partitions)
	for _, l := range n.logs {
		g := n.s.NewSegments(0, unlimited)
		t.Cleanup(g.Merge(l.ID()))
		n.segments = append(n.segments, g)
	}
	return n
}

// writeObject writes one WAL object with a small batch for the partitions. Every other batch gets an append time.
func (n *leaders) writeObject(partitions ...int) {
	for _, p := range partitions {
		builder := kafkaproto.NewBuilder()
		builder.Append(kafkaproto.Record{Value: fmt.Append(nil, p, strings.Repeat("x", len(n.stored[p])%7), len(n.stored[p]))})
		b, _ := builder.Batch()
		n.s.Add(n.t.Context(), b, 0, func(references []byte, err error) {
			appendTime := len(n.stored[p])%2 == 1
			if b.SetBaseOffset(kafkaproto.Offset(len(n.stored[p]))); appendTime {
				b.StampLogAppendTime(77)
			}
			b.SetPartitionLeaderEpoch(0)
			n.stored[p] = append(n.stored[p], b)
			if _, failed := n.logs[p].Append(log.Append{Data: references, LogAppendTime: appendTime, Now: 77}); errors.Join(err, failed) != nil {
				n.t.Error(err, failed)
			}
		})
	}
	n.write(n.s, 0, 20)
	synctest.Wait()
	for p, g := range n.segments {
		end := n.logs[p].Ends().Written
		if due, err := g.Due(n.logs[p], 0, end); due > 0 || err != nil {
			n.t.Fatalf("partition %d is due up to offset %d, error %v", p, due, err)
		}
	}
	for n.merging() { // real rounds are hundreds of times larger, and outlast a merge
		time.Sleep(10 * time.Millisecond)
	}
	synctest.Wait()
}

func (n *leaders) merging() bool {
	n.s.merger.mu.Lock()
	defer n.s.merger.mu.Unlock()
	return n.s.merger.running
}

func (n *leaders) writeAll(objects int) {
	all := make([]int, len(n.logs))
	for p := range all {
		all[p] = p
	}
	for range objects {
		n.writeObject(all...)
	}
}

// replay reads a partition from an offset on, and returns the bytes and the requests that it has taken.
func (n *leaders) replay(s *Service, p int, from kafkaproto.Offset) (overread float64, gets int64, err error) {
	l := n.logs[p]
	gets, downloaded := n.gets.Load(), n.downloaded.Load()
	references, _, err := ReadReferences(l.Read, log.ReadRequest{From: from, UpTo: l.Ends().Written, MaxBytes: 1 << 20, MinOneBatch: true})
	n.check(err)
	got, _, err := s.Await(n.t.Context(), nil, n.s.Redirect(l, references))
	if want := slices.Concat(n.stored[p][from:]...); err == nil && !bytes.Equal(got, want) {
		n.t.Fatalf("partition %d has other batches from offset %d on", p, from)
	}
	synctest.Wait()
	return float64(n.downloaded.Load()-downloaded) / float64(len(got)), n.gets.Load() - gets, err
}

func TestQuietPartitionsShareMergedObjects(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const partitions, objects = 50, 130
		n := newLeaders(t, partitions)
		n.writeAll(objects)
		if requests := n.puts.Load() + n.gets.Load(); requests > objects+3*int64(n.s.merger.merges) {
			t.Errorf("%d requests for %d WAL objects in %d rounds", requests, objects, n.s.merger.merges)
		}
		for name, s := range map[string]*Service{"leader": n.s, "gateway": n.service()} {
			if overread, gets, err := n.replay(s, 7, 0); overread > 2 || gets > 15 || err != nil {
				t.Errorf("the %s has read %.1f times the bytes in %d requests, error %v", name, overread, gets, err)
			}
		}
		before := n.gets.Load()
		read, err := n.s.ReadSegment(t.Context(), n.logs[8], 0, objects)
		n.check(err)
		defer read.Release()
		if got, _ := read.Append(nil); !bytes.Equal(got, slices.Concat(n.stored[8]...)) || n.gets.Load()-before > 8 {
			t.Errorf("the segment has %d bytes, and took %d requests", len(got), n.gets.Load()-before)
		}
	})
}

func TestReplayWithoutPiecesReadsOnlyItsBatches(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := newLeaders(t, 3)
		n.s.merger.roundBytes = 1 << 30
		n.writeAll(20)
		follower := n.service()
		for p := range 2 {
			if overread, _, err := n.replay(follower, p, 0); overread != 1 || err != nil {
				t.Errorf("partition %d: %.1f times the bytes, error %v", p, overread, err)
			}
			time.Sleep(sharedTime)
		}
	})
}

func TestConsumersThatKeepUpShareWholeObjects(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := newLeaders(t, 30)
		n.writeAll(1)
		follower := n.service()
		for p := range n.logs {
			_, _, err := n.replay(follower, p, 0)
			n.check(err)
		}
		if n.gets.Load() != 2 {
			t.Errorf("%d downloads", n.gets.Load())
		}
	})
}

func TestLostMergedObjectIsReplacedByWALObjects(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := newLeaders(t, 2)
		n.writeAll(33)
		n.bucket.Poke("root/"+n.segments[0].pieces.list[0].object.name(), []byte(objectHeader))
		n.s.Evict(2)
		_, _, err := n.replay(n.s, 0, 0)
		if !errors.Is(err, ErrUnavailable) {
			t.Fatalf("the first read: %v", err)
		}
		n.s.ReadFailed(n.logs[0].ID(), err)
		if _, _, err := n.replay(n.s, 0, 0); err != nil || len(n.s.Status().Lost) > 0 {
			t.Errorf("the second read: %v, lost %v", err, n.s.Status().Lost)
		}
	})
}

func TestPiecesSurviveDeletionsAndOutages(t *testing.T) {
	for seed := range uint64(8) {
		testwait.Bubble(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			n := newLeaders(t, 4)
			n.writeAll(1)
			for range 60 {
				p := rng.IntN(len(n.logs))
				ends := n.logs[p].Ends()
				from := ends.Start + kafkaproto.Offset(rng.Int64N(int64(ends.Written-ends.Start)))
				switch rng.IntN(8) {
				case 0:
					n.logs[p].NoteHighWatermark(ends.Written)
					n.check(n.logs[p].AdvanceStart(from))
				case 1: // the merge cannot download
					n.s.Evict(2)
					n.bucket.SetFaults(func(call, _ string) objstore.Fault {
						return map[string]objstore.Fault{"get": {Status: 403}}[call]
					})
				case 2:
					n.inject(objstore.Fault{})
					time.Sleep(downloadBackoff)
					n.s.Evict(2)
					_, _, err := n.replay(n.s, p, from)
					n.check(err)
				}
				n.writeObject(p, rng.IntN(len(n.logs)), rng.IntN(len(n.logs)))
			}
		})
	}
}

func TestBusyPartitionsAreTieredInsteadOfMerged(t *testing.T) {
	const batchBytes = 10_000
	for bytesPerRound, wantRounds := range map[int]int{minRoundSegment: 1, maxPieceBytes: 2, maxPieceBytes * 3 / 4: 6} {
		testwait.Bubble(t, func(t *testing.T) {
			n := newLeaders(t, 1)
			n.s.segments = newMemoryLimit(64 << 20)
			n.s.merger.roundBytes = int64(bytesPerRound)
			l, g := n.logs[0], n.segments[0]
			for due := kafkaproto.Offset(0); due == 0 && n.s.merger.round.Load() < 10; {
				n.references = nil
				n.write(n.s, 0, maxPieceBytes/8/batchBytes)
				_, err := l.Append(log.Append{Data: slices.Concat(n.references...)})
				n.check(err)
				synctest.Wait()
				round := n.s.merger.round.Load()
				n.s.merger.running = true // a concurrent merge may see the segment before or after the scan
				due, err = g.Due(l, 0, l.Ends().Written)
				if n.check(err); n.s.merger.round.Load() != round {
					n.s.merger.run()
				}
				synctest.Wait()
			}
			if rounds, merged := int(n.s.merger.round.Load()), len(g.pieces.list) > 0; rounds != wantRounds || merged != (wantRounds > 2) {
				t.Errorf("with %d bytes per round, the segment is closed after %d rounds; merged: %v", bytesPerRound, rounds, merged)
			}
		})
	}
}

func TestMergeDoesNotWaitOncePerPartition(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const partitions = 40
		n := newLeaders(t, partitions)
		n.s.merger.roundBytes = 1 << 30
		for p := range partitions {
			n.writeObject(p)
		}
		n.s.Evict(2)
		n.s.downloads.memory = newMemoryLimit(1 << 20)
		began := time.Now()
		if err := n.s.merger.merge(t.Context(), n.s.merger.leaders); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > partitions*50*time.Millisecond/2 || len(n.segments[partitions-1].pieces.list) != 1 {
			t.Errorf("the merge took %v and %d downloads", took, n.gets.Load())
		}
	})
}

func TestFailedMergeIsBacklogUntilItsRetrySucceeds(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := newLeaders(t, 1)
		n.s.merger.roundBytes = 1 << 30
		n.writeObject(0)
		sampleLater := func() (sample jobs.Sample) {
			time.Sleep(2 * mergeBackoff)
			n.s.ReportJobs(func(s jobs.Sample) { sample = s })
			return sample
		}
		n.inject(objstore.Fault{Status: 403})
		n.s.merger.add(extent{size: 1 << 30}) // ends the round
		if first, second := sampleLater(), sampleLater(); first.Backlog != 1 || second != first {
			t.Errorf("while the store fails: %+v, then %+v", first, second)
		}
		n.inject(objstore.Fault{})
		if s := sampleLater(); s.Backlog != 0 || len(n.segments[0].pieces.list) != 1 {
			t.Errorf("after the store has returned: %+v", s)
		}
	})
}
