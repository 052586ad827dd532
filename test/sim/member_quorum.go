package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/lease"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
)

// A process's part of the quorum: the leader that it knows, the images that it has seen, the commands that it has sent, and its lease.

// learnLeader is called when the process learns of a leader. Commands that were sent to an earlier one may never get a
// reply, and fail.
func (l *process) learnLeader(leader int32, term uint64) {
	if term <= l.term {
		return
	}
	l.leader, l.term = leader, term
	l.publishLease()
	sent := l.submits
	l.submits = nil
	for _, c := range sent {
		if c.term < term {
			c.finish(outcome{err: errUnknown})
		} else if !c.over {
			l.submits = append(l.submits, c)
		}
	}
}

// receiveBatches gives the process the committed batches that it has not got yet, or a snapshot if there are many.
func (l *process) receiveBatches() {
	q := &l.s.quorum
	from := len(q.log)
	for from > 0 && q.log[from-1].index > l.fed {
		from--
	}
	news := q.log[from:]
	if len(news) == 0 && (l.fed > 0 || q.image.ClusterID() == "") {
		return
	}
	if l.fed == 0 || len(news) > l.s.plan.snapshotGap {
		if len(q.log) == 0 {
			return
		}
		last := q.log[len(q.log)-1]
		news = []committed{{last.index, last.image, controller.Changes{All: true}}}
	}
	l.fed = news[len(news)-1].index
	l.release(&l.waitFed, l.fed)
	l.queueMu.Lock()
	l.images = append(l.images, news...)
	l.received = news[len(news)-1].image
	l.queueMu.Unlock()
	select {
	case l.imagesCame <- struct{}{}:
	default:
	}
}

// follow gives the images to the partition manager and the coordinators, one after another, on a goroutine of its own.
func (l *process) follow() {
	for {
		select {
		case <-l.imagesCame:
		case <-l.ended:
			return
		}
		for {
			l.queueMu.Lock()
			if len(l.images) == 0 || !l.watching {
				l.queueMu.Unlock()
				break
			}
			next := l.images[0]
			if l.first { // all that came before is one change
				next = l.images[len(l.images)-1]
				next.changes = controller.Changes{All: true}
				l.images, l.first = nil, false
			} else {
				l.images = l.images[1:]
			}
			l.queueMu.Unlock()
			l.manager.Apply(next.image, next.changes)
			l.publishTopics(next)
			l.host.Apply(next.image, next.changes)
			l.applyToShares(next)
			l.txns.Apply(next.image, next.changes)
			l.notifyDeleted(next.image)
			l.s.after(0, &event{owner: l.n, process: l, what: "image seen", do: func() { l.sawImage(next) }})
		}
	}
}

// sawImage is called when the process has applied an image. It releases the replies that wait for that image.
func (l *process) sawImage(c committed) {
	l.image, l.seen = c.image, c.index
	l.release(&l.waitSeen, l.seen)
}

// indexWait is something to do once a batch has come.
type indexWait struct {
	index uint64
	do    func()
}

func (l *process) release(waits *[]indexWait, index uint64) {
	list := *waits
	*waits = nil
	for _, w := range list {
		if w.index <= index {
			w.do()
		} else {
			*waits = append(*waits, w)
		}
	}
}

// whenSeen calls a function when the process has applied the batch of that index. Before it follows the metadata, having received the batch
// is enough.
func (l *process) whenSeen(index uint64, do func()) {
	switch {
	case l.watching && l.seen >= index, !l.watching && l.fed >= index:
		do()
	case l.watching:
		l.waitSeen = append(l.waitSeen, indexWait{index, do})
	default:
		l.waitFed = append(l.waitFed, indexWait{index, do})
	}
}

// submitted is a command that was sent to a leader.
type submitted struct {
	term   uint64
	over   bool
	finish func(outcome)
}

// submit sends a command to the active controller, as quorum.Submit does. done is called on the goroutine of Run.
func (l *process) submit(cmd controller.Command, done func(any, error)) {
	l.try(cmd, 0, func() bool { return false }, done)
}

// try sends a command and retries it until the caller has given up. done is not called then.
func (l *process) try(cmd controller.Command, tries int, givenUp func() bool, done func(any, error)) {
	if tries > 0 && givenUp() {
		return
	}
	again := func() {
		wait := backoff.Delay(5*time.Millisecond, 80*time.Millisecond, tries)
		l.s.after(wait, &event{owner: l.n, process: l, what: "submit again", do: func() { l.try(cmd, tries+1, givenUp, done) }})
	}
	if l.leader == 0 {
		again()
		return
	}
	attempt := l.lease.Begin(l.clock.Now(), l.leader)
	c := &submitted{term: l.term}
	c.finish = func(o outcome) {
		if c.over || !l.alive {
			return
		}
		c.over = true
		switch {
		case errors.Is(o.err, errRetry), errors.Is(o.err, errUnknown) && controller.Repeatable(cmd):
			again()
		case errors.Is(o.err, errUnknown):
			done(nil, kafkaproto.ErrNotController.With("%w", o.err))
		default:
			l.whenSeen(o.index, func() {
				l.renew(attempt, cmd, o)
				done(o.value, o.err)
			})
		}
	}
	lane := laneQuorum
	if _, ok := cmd.(controller.BrokerHeartbeat); ok {
		lane = laneAlive
	}
	l.submits = append(slices.DeleteFunc(l.submits, func(c *submitted) bool { return c.over }), c)
	expired := false // the command has arrived before, or its connection has broken
	receive := func(at *process, reply func(any)) {
		if !expired || toleratesDelay(cmd) {
			l.s.quorum.receive(at, cmd, reply)
		}
		expired = true
	}
	l.s.call(l.n.id, l.leader, lane, receive, func(result any, err error) {
		expired = true
		if err != nil {
			c.finish(outcome{err: errUnknown})
			return
		}
		c.finish(result.(outcome))
	})
}

// toleratesDelay reports whether a command names the epochs that it was meant for, so that the controller itself must recognize a late copy.
// Registrations and admin commands do not. Package quorum drops their late copies, which the model-based test checks.
func toleratesDelay(cmd controller.Command) bool {
	switch cmd.(type) {
	case controller.BrokerHeartbeat, controller.UnfenceBroker, controller.AlterPartition, controller.ReplicasCorrupted, controller.ReportLogs,
		controller.ReportSlowReplicas, controller.ReportOfflineReplicas:
		return true
	}
	return false
}

// receive handles a command at the node that the sender regards as the leader. A deposed leader that does not know it
// yet never replies.
func (q *quorum) receive(at *process, cmd controller.Command, reply func(any)) {
	switch {
	case q.leader == at && q.ready:
		q.push(&command{cmd: cmd, reply: func(o outcome) { reply(o) }})
	case q.leader == at, q.reaches(at.n):
		reply(outcome{err: errRetry})
	}
}

// renew extends the lease after a command that has renewed the broker's session.
func (l *process) renew(a lease.Attempt[int32], cmd controller.Command, o outcome) {
	if id, ok := controller.RenewedBroker(cmd, o.value); o.err != nil || !ok || id != l.n.id {
		return
	}
	l.lease.Renew(a, l.s.plan.session(), func(voter int32) bool {
		return l.s.node(voter).process != nil && l.s.net.joined(l.n.id, voter)
	})
	l.publishLease()
}

// disconnected is called when the process sees its connections to a host break. If that is its own, all of them have.
func (l *process) disconnected(host int32) {
	for _, voter := range l.s.quorum.voters {
		if voter != l.n && (host == voter.id || host == l.n.id) {
			l.lease.Broken(voter.id)
		}
	}
	l.publishLease()
}

func (l *process) publishLease() {
	view := lease.View[int32]{Self: l.n.id, Leader: l.leader}
	for _, voter := range l.s.quorum.voters {
		view.Voters = append(view.Voters, voter.id)
	}
	status := l.lease.Update(view)
	l.leaseStatus.Store(&status)
}

func (l *process) leaseEnd() time.Time {
	return l.leaseStatus.Load().AfterSuspend(pause.LastSuspend(l.watchedClock)).Until()
}

// Submit implements partition.Quorum.
func (l *process) Submit(ctx context.Context, cmd controller.Command) (any, error) {
	result := make(chan outcome, 1)
	l.s.after(0, &event{owner: l.n, process: l, what: "submit", do: func() {
		l.s.check.noteClaimUpdates(cmd)
		l.try(cmd, 0, func() bool { return ctx.Err() != nil }, func(v any, err error) { result <- outcome{value: v, err: err} })
	}})
	select {
	case o := <-result:
		return o.value, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
