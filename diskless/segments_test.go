package diskless

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// logOf returns a log with the references that were delivered.
func (c *cluster) logOf(s *Service) *log.Log {
	check := func(err error) {
		if err != nil {
			c.t.Fatal(err)
		}
	}
	dir, err := log.OpenDirectory(s.o.Env, "/data", 1)
	check(err)
	engine, err := log.Open(log.Options{Directory: dir, Env: s.o.Env, ReserveBytes: -1, FlushPolicy: log.FlushNever})
	check(err)
	c.t.Cleanup(func() { check(engine.Close()) })
	l, err := engine.CreateLog(kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}, log.LogConfig{})
	check(err)
	for _, reference := range c.references {
		_, err := l.Append(log.Append{Data: reference})
		check(err)
	}
	synctest.Wait()
	return l
}

func TestWhenSegmentsClose(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*cluster, *Service, *SegmentLimits)
		after  time.Duration
		end    kafkaproto.Offset
	}{
		"max age":        {func(*cluster, *Service, *SegmentLimits) {}, time.Hour, 10},
		"size":           {func(_ *cluster, _ *Service, l *SegmentLimits) { l.Bytes = 35_000 }, 0, 3},
		"age":            {func(_ *cluster, _ *Service, l *SegmentLimits) { l.Age = 2 * time.Minute }, 2 * time.Minute, 10},
		"old timestamps": {func(_ *cluster, _ *Service, l *SegmentLimits) { l.Retention = time.Hour }, 5 * time.Minute, 10},
		"inherited age":  {func(c *cluster, _ *Service, _ *SegmentLimits) { c.epoch.Store(42) }, 20 * time.Minute, 10},
		"fork":           {func(_ *cluster, s *Service, _ *SegmentLimits) { s.o.Forked = true }, 0, 4},
		"full cache":     {func(_ *cluster, s *Service, _ *SegmentLimits) { s.rounds.maxBytes = 90_000 }, 0, 10},
	} {
		synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		for _, epoch := range []uint32{9, 4, 5} {
			c.epoch.Store(epoch)
			c.write(s, 0, 1)
		}
		if oldest, err := OldestReferenced(c.logOf(s), 3); oldest != 4 || err != nil {
			t.Errorf("epoch %d, error %v", oldest, err)
		}
	})
}
