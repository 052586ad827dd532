package log

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/flow"
)

func TestNoWaitAppendIgnoresBackPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(func(*Options) {})
		l := mustLog(t, e, topic(1, 0))
		window := e.flow.WindowBytes()
		must(t, e.flow.Admit(flow.Request{Bytes: window}))
		appended := make(chan bool, 2)
		for _, noWait := range []bool{false, true} {
			data := spec{n: 1}.batch(t)
			go func() {
				_, err := l.Append(Append{Data: data, NoWait: noWait, Backlog: int(window)})
				appended <- err == nil && noWait
			}()
		}
		if synctest.Wait(); len(appended) != 1 || !<-appended {
			t.Error("exactly the append with NoWait must have returned")
		}
		e.flow.Release(window)
		if synctest.Wait(); e.flow.QueuedBytes() != 0 {
			t.Errorf("%d bytes remain in flight", e.flow.QueuedBytes())
		}
	})
}

func TestOnlyFollowersOfThisClusterAndCoordinatorsHavePriority(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		append Append
		want   bool
	}{
		"producer":    {Append{}, false},
		"link":        {Append{Follower: true, Origin: OriginReplication}, false},
		"follower":    {Append{Priority: true}, true},
		"coordinator": {Append{Origin: OriginCoordinator}, true},
	} {
		if test.append.hasPriority() != test.want {
			t.Errorf("%s: want priority %v", name, test.want)
		}
	}
}
