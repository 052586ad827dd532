package iceberg

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestTableIsStalledOnlyIfItsOwnRoundIsOverdue(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := &Service{limits: limits{rounds: make(semaphore, 1)}, committers: map[kafkaproto.TopicID]*committer{}}
		for i, name := range []string{"running", "queued"} {
			c := &committer{s: s}
			c.topic.Store(&topic{Topic: &controller.Topic{Name: name}})
			c.status.Store(new(publishedStatus))
			s.committers[kafkaproto.TopicID{byte(i)}] = c
			go func() { _ = c.awaitTurn(t.Context()) }()
			synctest.Wait()
		}
		var watcher jobs.Watcher
		stalledAfter := func(d time.Duration) []jobs.Stall {
			time.Sleep(d)
			return watcher.Observe(time.Now(), s.ReportJobs)[0].Stalled
		}
		stalledAfter(0)
		if stalled := stalledAfter(roundTimeout); len(stalled) > 0 {
			t.Errorf("during a slow round: %+v", stalled)
		}
		if stalled := stalledAfter(time.Hour); len(stalled) != 1 || stalled[0].Scope.Topic != "running" {
			t.Errorf("after an hour: %+v", stalled)
		}
	})
}

func TestTableFallsBehindOnlyIfItsLagGrows(t *testing.T) {
	const committedPerRound = 1000
	for appendedPerRound, want := range map[int]int{500: 0, 2000: 1} {
		s := &Service{committers: map[kafkaproto.TopicID]*committer{}}
		c := &committer{s: s}
		c.topic.Store(&topic{Topic: &controller.Topic{Name: "orders"}})
		s.committers[kafkaproto.TopicID{1}] = c
		var watcher jobs.Watcher
		var behind []jobs.Lag
		for round := range 20 {
			committed := progress{Positions: make([]position, 1)}
			committed.Positions[0].Offset = kafkaproto.Offset(round * committedPerRound)
			status := new(publishedStatus)
			status.setProgress(committed, map[int32]partitionResult{0: {End: kafkaproto.Offset(1e6 + round*appendedPerRound)}})
			c.status.Store(status)
			behind = watcher.Observe(time.Unix(60*int64(round), 0), s.ReportJobs)[0].Behind
		}
		if len(behind) != want {
			t.Errorf("a backfill with %d new offsets per round: %+v", appendedPerRound, behind)
		}
	}
}
