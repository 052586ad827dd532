package diskless

import (
	"maps"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// newLogs returns empty logs of one topic.
func (c *cluster) newLogs(s *Service, count int) (logs []*log.Log) {
	dir, err := log.OpenDirectory(s.o.Env, "/data", 1)
	c.check(err)
	engine, err := log.Open(log.Options{Directory: dir, Env: s.o.Env, ReserveBytes: -1, FlushPolicy: log.FlushNever})
	c.check(err)
	c.t.Cleanup(func() { c.check(engine.Close()) })
	for p := range count {
		l, err := engine.CreateLog(kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}, Partition: kafkaproto.PartitionID(p)}, log.LogConfig{})
		c.check(err)
		logs = append(logs, l)
	}
	return logs
}

// logOf returns a log with the references that were delivered.
func (c *cluster) logOf(s *Service) *log.Log {
	l := c.newLogs(s, 1)[0]
	for _, reference := range c.references {
		_, err := l.Append(log.Append{Data: reference})
		c.check(err)
	}
	synctest.Wait()
	return l
}

func unlimited() SegmentLimits {
	return SegmentLimits{Bytes: 1 << 30, Age: 24 * time.Hour, Retention: -1}
}

func TestWhenSegmentsClose(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*cluster, *Service, *SegmentLimits)
		after  time.Duration
		end    kafkaproto.Offset
	}{
		"size":           {func(_ *cluster, _ *Service, l *SegmentLimits) { l.Bytes = 35_000 }, 0, 3},
		"age":            {func(_ *cluster, _ *Service, l *SegmentLimits) { l.Age = 2 * time.Minute }, 2 * time.Minute, 10},
		"old timestamps": {func(_ *cluster, _ *Service, l *SegmentLimits) { l.Retention = time.Hour }, 5 * time.Minute, 10},
		"inherited age": {func(c *cluster, _ *Service, l *SegmentLimits) {
			c.epoch.Store(22)
			l.Age = 40 * time.Minute
		}, 20 * time.Minute, 10},
		"fork": {func(_ *cluster, s *Service, _ *SegmentLimits) { s.o.Forked = true }, 0, 4},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			s := c.service()
			c.write(s, 0, 10)
			l := c.logOf(s)
			limits := SegmentLimits{Bytes: 1 << 30, Age: 24 * time.Hour, Retention: -1, RetentionInterval: 5 * time.Minute}
			test.change(c, s, &limits)
			segments := s.NewSegments(4, func() SegmentLimits { return limits })
			for began := time.Now(); ; time.Sleep(time.Minute) {
				end, err := segments.Due(l, 0, 10)
				if age := time.Since(began); end > 0 || age >= test.after {
					if err != nil || end != test.end || age != test.after {
						t.Errorf("%s: offset %d is due after %v, error %v", name, end, age, err)
					}
					return
				}
			}
		})
	}
}

func TestOldestReferenceNeedNotBeFirst(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		for _, epoch := range []uint32{9, 4, 5} {
			c.epoch.Store(epoch)
			c.write(s, 0, 1)
		}
		if oldest, err := new(ReferenceSearch).Oldest(t.Context(), c.logOf(s), 3); oldest != 4 || err != nil {
			t.Errorf("epoch %d, error %v", oldest, err)
		}
	})
}

func TestQuietSegmentsCloseAtDifferentTimes(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.write(s, 0, 1)
		l := c.logOf(s)
		ages := map[time.Duration]bool{}
		for range 20 {
			segments := s.NewSegments(0, unlimited)
			began := time.Now()
			for end := kafkaproto.Offset(0); end == 0 && time.Since(began) < 2*time.Hour; time.Sleep(time.Minute) {
				if end, _ = segments.Due(l, 0, 1); end > 0 {
					ages[time.Since(began)] = true
				}
			}
		}
		if all := slices.Sorted(maps.Keys(ages)); len(all) < 3 || all[0] < 45*time.Minute || all[len(all)-1] > time.Hour {
			t.Errorf("segments were closed after %v", all)
		}
	})
}

func TestSearchSkipsOnlyOrdinaryBatchesThatAreStillInTheLog(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.references = [][]byte{batch(0), batch(1)}
		l := c.logOf(s)
		var search ReferenceSearch
		if oldest, err := search.Oldest(t.Context(), l, 2); oldest != math.MaxUint32 || err != nil || search.inline.Load().next != 2 {
			t.Fatalf("without references: epoch %d, error %v", oldest, err)
		}
		c.write(s, 1, 2)
		c.check(l.Truncate(1))
		_, err := l.Append(log.Append{Data: c.references[2], Epoch: 1})
		c.check(err)
		synctest.Wait()
		if oldest, err := search.Oldest(t.Context(), l, 2); oldest != 1 || err != nil {
			t.Errorf("after a truncation: epoch %d, error %v", oldest, err)
		}
	})
}
