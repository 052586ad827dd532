package table

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/steppedclock"
)

// wrongClock adds an offset to the wall time of a clock.
type wrongClock struct {
	env.Clock
	offset time.Duration
}

func (c *wrongClock) Now() time.Time { return steppedclock.Stepped(c.Clock.Now(), c.offset) }

// newWrongClockFixture returns a fixture whose committer has the returned clock. The store's clock stays correct.
func newWrongClockFixture(t *testing.T, deleteDelay time.Duration) (*fixture, *wrongClock) {
	f := newFixture(t)
	clock := &wrongClock{Clock: f.clock}
	f.options.Env.Clock = clock
	f.options.DeleteDelay = deleteDelay
	f.restart()
	f.ok(f.open())
	return f, clock
}

func TestSnapshotsExpireAfterAClockWasAhead(t *testing.T) {
	f, clock := newWrongClockFixture(t, time.Hour)
	clock.offset = 400 * 24 * time.Hour
	f.ok(f.append(1))
	clock.offset = 0
	for range 10 {
		f.ok(f.append(1))
		f.ok(f.maintainAfter(f.maintenance.SnapshotRetention))
	}
	f.settle()
	f.equal("snapshots", len(f.table.state.metadata.Snapshots), 1)
	f.checkRows(11)
	f.checkNoGarbage()
}

func TestClockAheadDeletesNoFileThatAwaitsItsCommit(t *testing.T) {
	f, clock := newWrongClockFixture(t, time.Second)
	uploaded := must(f.upload(1)).Files[0].Path
	clock.offset = 6 * time.Hour
	for range 4 {
		f.ok(f.maintainAfter(time.Minute))
	}
	f.equal("the file exists", f.peek(uploaded) != nil, true)
}
