package gc

// The deleter has its own goroutine, so that a slow listing does not delay the upload epoch.
//
// A versioned bucket keeps a marker for each deleted object, and takes minutes to list past them. So only a process's first listing starts
// at the beginning, and the others continue after the last deleted epoch. Two kinds of objects stay behind that position:
//
//   - Uploads that the store has applied late. Every relistRounds, the listing goes back over the last two such periods.
//   - Quarantined objects. The listing returns to the first one when the rewinds that keep objects have changed.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/timeline"
)

const relistRounds = 30

// deletion is the result of a round: the epochs below one may be deleted.
type deletion struct {
	below   uint32
	rewinds controller.Rewinds
}

// requestDeletion replaces any request that the deleter has not begun, and returns the error of its last one.
func (c *Collector) requestDeletion(d deletion) error {
	select {
	case <-c.deletions:
	default:
	}
	c.deletions <- d
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deleteErr
}

func (c *Collector) runDeleter(ctx context.Context) {
	d := deleter{o: &c.o, advance: func() { c.sweeps.Add(1) }}
	task := jobs.NewTask(d.advance)
	for {
		select {
		case <-ctx.Done():
			return
		case request := <-c.deletions:
			err := d.delete(task.Attempt(ctx), request)
			if err == nil {
				d.advance()
				task = jobs.NewTask(d.advance)
			}
			c.mu.Lock()
			c.deleteErr = err
			c.mu.Unlock()
		}
	}
}

type deleter struct {
	o       *Options
	advance func()

	next     uint32    // the objects of earlier epochs were deleted or quarantined
	periods  [2]uint32 // next at the start of the previous and of the current period of relistRounds
	listings int
	keptFrom uint32             // the first epoch with a quarantined object
	keptFor  controller.Rewinds // zero if there is none

	metadata, election quarantine
}

// quarantine measures the time since a rewind by the monotonic clock.
type quarantine struct {
	rewind kafkaproto.Timestamp
	end    time.Time
	skew   time.Duration // by which the store's clock was ahead of the node's
}

// running returns the time of a rewind if its quarantine has not ended, and otherwise 0. It finds the age of a rewind once, and takes the
// lower one if the node and the store disagree.
func (d *deleter) running(ctx context.Context, q *quarantine, rewind kafkaproto.Timestamp) (kafkaproto.Timestamp, error) {
	now := d.o.Clock.Now()
	if rewind != q.rewind {
		storeNow, err := timeline.LastWritten(ctx, d.o.Store, d.o.Root)
		if err != nil {
			return 0, err
		}
		at := time.UnixMilli(int64(rewind))
		age := max(min(now.Sub(at), storeNow.Sub(at)), 0)
		*q = quarantine{rewind, now.Add(d.o.Quarantine - age), max(storeNow.Sub(now), 0)}
	}
	if now.Before(q.end) {
		return rewind, nil
	}
	return 0, nil
}

func (d *deleter) runningQuarantines(ctx context.Context, all controller.Rewinds) (running controller.Rewinds, err error) {
	running.Metadata, err = d.running(ctx, &d.metadata, all.Metadata)
	if err == nil {
		running.DisklessLog, err = d.running(ctx, &d.election, all.DisklessLog)
	}
	return running, err
}

// quarantined reports whether a rewind with a running quarantine keeps an object. It allows for the measured skew and one more interval
// between the clocks of the controller and the store. Unclean elections can recur without an operator, so one does not renew the quarantine
// of much older objects.
func (d *deleter) quarantined(running controller.Rewinds, written time.Time) bool {
	keeps := func(rewind kafkaproto.Timestamp, skew time.Duration) bool {
		return rewind != 0 && written.Before(time.UnixMilli(int64(rewind)).Add(skew+d.o.Interval))
	}
	return keeps(running.Metadata, d.metadata.skew) ||
		keeps(running.DisklessLog, d.election.skew) && time.UnixMilli(int64(running.DisklessLog)).Sub(written) < d.o.Quarantine
}

func (d *deleter) delete(ctx context.Context, request deletion) error {
	if d.o.Clock.Now().Before(d.o.DeleteFrom) {
		return nil
	}
	running, err := d.runningQuarantines(ctx, request.rewinds)
	if err != nil {
		return err
	}
	if d.keptFor != (controller.Rewinds{}) && d.keptFor != running {
		d.next = min(d.next, d.keptFrom)
		d.keptFor = controller.Rewinds{}
	}
	d.next = min(d.next, request.below) // older epochs may be in use again
	from := d.next
	relists := (d.listings+1)%relistRounds == 0
	if relists {
		from = min(from, d.periods[0])
	}
	if err := d.deleteEpochs(ctx, from, request.below, running); err != nil {
		return err
	}
	d.next = request.below
	if d.listings == 0 {
		d.periods = [2]uint32{d.next, d.next}
	} else if relists {
		d.periods = [2]uint32{d.periods[1], d.next}
	}
	d.listings++
	return nil
}

// deleteEpochs deletes the objects of the epochs [from, to) that are not quarantined.
func (d *deleter) deleteEpochs(ctx context.Context, from, to uint32, running controller.Rewinds) error {
	if from == to {
		return nil
	}
	deletions := objstore.NewTransfers(ctx, 0)
	root := d.o.Root + "/"
	folder := root + timeline.WALFolder
	pages := objstore.OnPage(ctx, func() { jobs.AddProgress(ctx, 1) })
	for o, err := range d.o.Store.ListAfter(pages, folder, fmt.Sprintf("%s%010d", folder, from)) {
		if err != nil {
			return errors.Join(deletions.Wait(), err)
		}
		epoch, ok := diskless.EpochOf(strings.TrimPrefix(o.Name, root))
		if ok && epoch >= to || deletions.Err() != nil {
			break
		}
		switch {
		case !ok:
		case !d.quarantined(running, o.Modified):
			deletions.Go(0, func(ctx context.Context) error { return d.deleteObject(ctx, o.Name) })
		case d.keptFor != running || epoch < d.keptFrom:
			d.keptFrom = epoch
			d.keptFor = running
		}
	}
	return deletions.Wait()
}

func (d *deleter) deleteObject(ctx context.Context, name string) error {
	err := d.o.Store.Delete(ctx, name)
	if err == nil {
		d.advance()
	}
	return err
}
