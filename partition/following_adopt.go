package partition

import (
	"context"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition/replication"
)

// stateDownload reads the state with which a follower continues after tiered records. Partition.mu guards its fields.
type stateDownload struct {
	fetchOffset kafkaproto.Offset // that the leader has only in tiered storage
	cancel      context.CancelFunc
	done        bool
	state       remotelog.State
	err         error
}

func (d *stateDownload) running() bool { return d != nil && !d.done }

// adoptTieredState executes DoAdopt: it restarts the follower's log at the leader's local log start offset, with the
// leader epochs and the producer state from tiered storage. It corresponds to Kafka's TierStateMachine.
//
// The fetcher must not wait for the store, because it serves other topics too. So the first DoAdopt only starts a
// download, during which the partition is not fetched. The next fetch gets the same error, and its DoAdopt finds the
// state. Thus only the fetcher changes the log, and only on a current response of the leader.
func (fc *fetchCycle) adoptTieredState(now time.Time, f *followerState) {
	f.p.mu.Lock()
	d := f.download
	running := d.running()
	if !running {
		f.download = nil
	}
	f.p.mu.Unlock()
	var err error
	switch {
	case running: // a second request was in flight
	case d == nil || d.fetchOffset != f.sent.Offset:
		err = fc.startStateDownload(f)
	case d.err != nil:
		err = d.err
	default:
		err = f.adopt(d.state)
	}
	if err != nil {
		f.backOff(now, err)
		return
	}
	local := f.p.localLog()
	f.update(func(rf *replication.Follower) { rf.Truncated(local) })
}

func (fc *fetchCycle) startStateDownload(f *followerState) error {
	m := fc.m
	if m.carrier == nil {
		return errNoStore
	}
	at, err := fc.listOffset(f, EarliestLocalTimestamp)
	if err != nil {
		return err
	}
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.p.follower != f {
		return errEpochChanged
	}
	ctx, cancel := context.WithCancel(objstore.Bulk(m.ctx))
	d := &stateDownload{fetchOffset: f.sent.Offset, cancel: cancel}
	f.download = d
	m.fetchers.wg.Go(func() {
		defer cancel()
		state, err := m.carrier.StateAt(ctx, f.p.storageID(), at)
		f.p.mu.Lock()
		defer f.p.mu.Unlock()
		d.state = state
		d.err = err
		d.done = true
		f.fetcher.push(f)
	})
	return nil
}

func (f *followerState) adopt(s remotelog.State) error {
	return f.mutateLog(func() error {
		if ends := f.p.log().Ends(); ends.Next > ends.Local {
			if err := f.truncateAll(); err != nil { // tiered storage has all of the local records
				return err
			}
		}
		return log.Carry(f.p.log()).Adopt(s.Tiered, s.Epochs, s.Producers)
	})
}
