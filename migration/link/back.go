package link

// `link back` returns a switched cluster to its former source. While the link is copying, each partition's leader sends its committed
// records there (package copyback), and one broker prepares the source's topics and sets its groups' offsets (back_sync.go).
// `link back --copy` only starts that.
//
// The command repeats one request, which works for a few seconds. Each request starts from the link's metadata, so any broker can continue
// after any failure:
//
//  1. Plan, and object to whatever would make the result incomplete (back_plan.go, back_losses.go).
//  2. Start copying, and wait until it has caught up. Then plan again.
//  3. Reject records and offset commits (controller.GoingBackDeadline), and end the open transactions.
//  4. Wait for the remaining records, and plan again.
//  5. Set the groups' offsets, and read them back (back_offsets.go).
//  6. Restore the source's configs, and record the end. Writes stay rejected.
//
// An error that is marked as stopped ends the command. The command retries after any other error.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/wire"
)

const (
	// A request waits for the copy for backPeriod. backTimeout is below the command line's default timeout.
	backPeriod  = 4 * time.Second
	backTimeout = 25 * time.Second
	// transactionGrace is how long a producer has to end its transaction, once its writes are rejected.
	transactionGrace = 3 * time.Second
)

var errCancelled = errors.New("the command was cancelled, and this cluster accepts writes")

// openBack returns the state of a request about a link.
func (s *Service) openBack(ctx context.Context, r *request) (*backRun, error) {
	l, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	b := &backRun{source: run.source, waiver: waiver{all: r.Force, topics: r.SkipDeletedIn}}
	b.load(l)
	switch {
	case r.Cancel:
	case l.Standby && !l.Paired && l.State == controller.LinkFollowing:
		return nil, fmt.Errorf("link %s has no way back yet, because the source still accepts the writes: run `link switch` first", l.Name)
	case !l.Standby || l.Paired || switchOf(l) == nil:
		return nil, fmt.Errorf("link %s has no way back: that needs an unpaired standby or forwarding link, after `link switch`", l.Name)
	case b.switched.Switched == nil:
		return nil, fmt.Errorf("link %s lacks the offsets of its switch, because a node of release 0.7.0 has performed or watched it", l.Name)
	}
	return b, nil
}

// back serves `link back`.
func (s *Service) back(ctx context.Context, r *request) (any, error) {
	b, err := s.openBack(ctx, r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, backTimeout)
	defer cancel()
	switch {
	case r.Cancel:
		return b.cancel(ctx, r)
	case hasGoneBack(&b.link):
		return b.result(ctx, r)
	case r.DryRun || !r.Continue: // the command retries only after its first response
		return b.begin(ctx, r)
	case !b.isCopying() && !isGoingBack(&b.link):
		return nil, errCancelled
	}
	proceed := b.catchUp
	if isGoingBack(&b.link) {
		proceed = b.finish
	}
	remaining, err := proceed(ctx)
	if copying.IsStopped(err) {
		return nil, errors.New(summary(slices.Concat(lines(err), b.notes, []string{b.stateAfterStop()})))
	}
	// Even after the last step, so that the result has a whole request's time.
	return b.unfinished(remaining, err), nil
}

func (b *backRun) unfinished(offsets int64, waiting error) *wire.LinkResponse {
	return &wire.LinkResponse{Notes: b.notes, Unfinished: &wire.LinkUnfinished{Offsets: offsets, Waiting: summary(lines(waiting)), AcceptsWrites: !isGoingBack(&b.link)}}
}

func (b *backRun) stateAfterStop() string {
	if isGoingBack(&b.link) {
		return goingBackError(&b.link).Error()
	}
	return fmt.Sprintf("this cluster accepts writes, and copies them until `streambus link back %s --cancel`", b.link.Name)
}

// copyBack serves `link back --copy`.
func (s *Service) copyBack(ctx context.Context, r *request) (any, error) {
	if r.Cancel {
		return nil, errMalformed
	}
	b, err := s.openBack(ctx, r)
	if err != nil {
		return nil, err
	}
	if isGoingBack(&b.link) {
		return nil, goingBackError(&b.link)
	}
	ctx, cancel := context.WithTimeout(ctx, backTimeout)
	defer cancel()
	p, err := b.check(ctx)
	if err == nil {
		err = p.err()
	}
	if err == nil && !r.DryRun {
		err = b.startCopying(ctx)
	}
	if err != nil {
		return nil, err
	}
	notes := slices.Concat([]string{
		fmt.Sprintf("the source receives this cluster's records and the groups' offsets while clients keep running, beginning with up to %d records in %d partitions",
			p.remaining(), len(p.unfinished())),
		"where a topic's timestamp or size configs would change or reject the records, the link replaces them at the source until the copy ends",
	}, p.topicChanges(), p.notes)
	for _, objection := range p.beforeReturn.objections {
		notes = append(notes, "before a return: "+objection)
	}
	return commandResponse(r, append(notes, fmt.Sprintf("`streambus link describe %s` shows the lag", b.link.Name))...), nil
}

const offsetsDiffer = "clients must stop, and then restart with the source's address. The offsets of the copied records may differ there, " +
	"so offsets that an application stores itself become invalid"

// probeBrokers returns an error unless all running brokers can copy back, and have this one's metadata.
func (s *source) probeBrokers(ctx context.Context) error {
	err := s.retry(ctx, settleTimeout, func() error {
		return forEach(unfencedBrokers(s.Quorum.Image()), func(id int32) error {
			_, err := callNode[any](ctx, s, id, opBackProbe, request{})
			return err
		})
	})
	return wrapError("every running broker must respond, with release 0.9.0 or later", err)
}

// check is step 1. It changes neither cluster.
func (b *backRun) check(ctx context.Context) (p *backPlan, err error) {
	err = b.probeBrokers(ctx)
	if err != nil {
		return nil, err
	}
	err = b.retry(ctx, settleTimeout, func() error {
		err = b.reload()
		if err == nil {
			p, err = b.plan(ctx)
		}
		if err == nil {
			err = b.rehearse(ctx, p)
		}
		return err
	})
	return p, err
}

// begin serves a dry run, or the command's first request.
func (b *backRun) begin(ctx context.Context, r *request) (any, error) {
	if isGoingBack(&b.link) && !r.DryRun { // step 4 objects, once the transactions have ended
		return b.unfinished(-1, nil), b.probeBrokers(ctx)
	}
	p, err := b.check(ctx)
	if err == nil {
		err = p.returnErr()
	}
	if err != nil {
		return nil, err
	}
	if r.DryRun {
		commands, err := b.changeCommands(ctx, "the estimate omits these commands, which some clients may need first: run them before the return, ")
		return commandResponse(r, slices.Concat(b.summary(ctx, p), p.notes, []string{offsetsDiffer}, commands)...), err
	}
	err = b.startCopying(ctx)
	return b.unfinished(p.remaining(), nil), err
}

// summary describes what the command would do.
func (b *backRun) summary(ctx context.Context, p *backPlan) []string {
	out := []string{fmt.Sprintf("the source receives up to %d records in %d partitions, and the offsets of %d groups",
		p.remaining(), len(p.unfinished()), len(p.local.consumers)+len(p.local.shares))}
	// After the remainder, the command reads both clusters about twice.
	pause := 2*p.duration + time.Second
	switch {
	case isGoingBack(&b.link):
		return append(out, p.topicChanges()...)
	case p.remaining() == 0:
	case b.isCopying() && b.gather(ctx).all(isCaughtUp):
		pause += 2 * copyback.BatchInterval
	default:
		pause += copyback.CaughtUpLag
		out = append(out, "this cluster accepts writes until the copy has caught up")
	}
	if p.local.hasOpenTransactions() {
		pause += transactionGrace
	}
	if held := p.local.heldByTransactions(); len(held) > 0 {
		out = append(out, "warning: many records wait behind open transactions, and would be copied only after writes are rejected, which the estimate omits: "+
			"end the transactions first, in "+listOf(held))
	}
	return append(append(out, fmt.Sprintf("this cluster then rejects records and offset commits, and aborts the transactions that stay open: "+
		"clients can start at the source about %.0f s later", math.Ceil(pause.Seconds()))), p.topicChanges()...)
}

func isCaughtUp(p *partitionReport) bool { return p.CaughtUp }

func isCopied(p *partitionReport) bool { return p.Copied }

// awaitCopy returns whether all partitions meet a condition, after backPeriod at the latest, and the number of offsets that remain.
func (b *backRun) awaitCopy(ctx context.Context, condition func(*partitionReport) bool) (met bool, remaining int64, _ error) {
	all := b.gather(ctx)
	if all.all(condition) {
		return true, all.lag().RecordsBehind, nil
	}
	plan, syncErr := b.prepareTopics(ctx)
	if plan != nil {
		if err := b.checkAccess(plan, (*backTopic).isUnfinished); err != nil {
			syncErr = errors.Join(syncErr, copying.Stopped(err))
		}
	}
	for deadline := b.now().Add(backPeriod); !all.all(condition) && b.now().Before(deadline); all = b.gather(ctx) {
		if !b.node().Wait(ctx, copyback.PollInterval, nil) {
			return false, -1, ctx.Err()
		}
	}
	remaining = all.lag().RecordsBehind
	if all.all(condition) {
		return true, remaining, nil
	}
	// A leader has retried meanwhile, so an error that remains is current.
	errs := []error{syncErr}
	for _, p := range all.Partitions {
		switch err := fmt.Errorf("%s: %s", p.topicPartition(), p.Error); {
		case p.State == wire.LinkStopped:
			errs = append(errs, copying.Stopped(err))
		case p.Error != "":
			errs = append(errs, err)
		}
	}
	if !all.all(func(p *partitionReport) bool { return p.Next >= 0 }) {
		remaining = -1
	}
	return false, remaining, errors.Join(errs...)
}

// planReturn returns a plan without objections, for which the source is prepared. It fails if the return has left the expected state.
func (b *backRun) planReturn(ctx context.Context, rejecting bool) (*backPlan, error) {
	err := b.reload()
	if err != nil {
		return nil, err
	}
	if !b.isCopying() || isGoingBack(&b.link) != rejecting {
		return nil, errors.New("another command has changed the link")
	}
	p, err := b.plan(ctx)
	if err != nil {
		return nil, err
	}
	err = p.returnErr()
	if err != nil {
		return nil, copying.Stopped(err)
	}
	return p, b.prepareSource(ctx, p)
}

// catchUp performs step 2, and then rejects writes. It returns the number of offsets that remain, or -1.
func (b *backRun) catchUp(ctx context.Context) (remaining int64, _ error) {
	caughtUp, remaining, err := b.awaitCopy(ctx, isCaughtUp)
	if !caughtUp {
		return remaining, err
	}
	p, err := b.planReturn(ctx, false)
	if err != nil {
		return remaining, err
	}
	if p.counting {
		return remaining, errCounting
	}
	b.logStep("caught up")
	err = b.update(ctx, func() {
		if b.isCopying() && !isGoingBack(&b.link) {
			b.setPhase(wire.ReturnRejecting)
			b.registerTopics(b.Quorum.Image())
		}
	})
	if err == nil && isGoingBack(&b.link) {
		b.Logger.Warn("writes are rejected because of streambus link back", "link", b.link.Name)
		b.logStep("rejecting")
	}
	return remaining, err
}

var errCounting = errors.New("the groups' offsets are being translated")

// finish performs the steps from 3 on, or as many as fit into a request. It returns the number of offsets that remain, or -1.
func (b *backRun) finish(ctx context.Context) (remaining int64, _ error) {
	if !b.isCopying() { // release 0.8.0 has begun the return, or the cluster was restored
		b.setPhase(wire.ReturnRejecting)
		return -1, b.store(ctx)
	}
	err := b.endTransactions(ctx)
	if err != nil {
		return -1, err
	}
	copied, remaining, err := b.awaitCopy(ctx, isCopied)
	if !copied {
		return remaining, err
	}
	p, err := b.planReturn(ctx, true)
	if err != nil {
		return 0, err
	}
	if p.remaining() > 0 || p.counting {
		return p.remaining(), errCounting
	}
	err = b.setOffsets(ctx, p)
	b.notes = append(b.notes, p.notes...)
	if err != nil {
		return 0, err
	}
	b.logStep("committed")
	err = b.restoreConfigs(ctx)
	if err != nil {
		return 0, err
	}
	b.setPhase(wire.ReturnComplete)
	b.record.Relaxed = nil
	return 0, b.store(ctx)
}

// result changes nothing, because groups may already be running at the source.
func (b *backRun) result(ctx context.Context, r *request) (any, error) {
	records, err := b.checkUnchanged(ctx)
	if err != nil {
		return nil, err
	}
	commands, err := b.changeCommands(ctx, "run these commands ")
	if err != nil {
		return nil, wrapError("the source has all records and offsets, but the configs, ACLs and users could not be compared", err)
	}
	return commandResponse(r, slices.Concat([]string{
		fmt.Sprintf("the source has received %d records and the groups' offsets. This cluster rejects writes", records), offsetsDiffer,
	}, commands)...), nil
}

// checkUnchanged returns the number of copied records, or an error if a log has grown since. A node of release 0.7.0 accepts writes.
func (b *backRun) checkUnchanged(ctx context.Context) (records int64, _ error) {
	var local *localCluster
	var marks map[topicPartition]*copyback.Mark
	err := b.retry(ctx, settleTimeout, func() (err error) {
		local, err = b.readLocal(ctx, false)
		if err == nil {
			marks, err = b.marksOf(ctx, local.image)
		}
		return err
	})
	if err != nil {
		return 0, wrapError("the copy was complete, but this cluster cannot be checked for later writes, which needs release 0.8.0 on all brokers", err)
	}
	var grown []string
	for _, t := range copyback.Topics(local.image) {
		for i := range int32(len(t.Partitions)) {
			log := local.logs[topicPartition{Topic: t.Name, Partition: i}]
			next := max(log.Start, b.switched.sharedBoundary(t.ID, i).End)
			if mark := marks[log.topicPartition]; mark != nil {
				next = max(next, mark.Next)
				records += mark.Records
			}
			if log.End > next {
				grown = append(grown, log.topicPartition.String())
			}
		}
	}
	if len(grown) > 0 {
		return 0, fmt.Errorf("records were written here after the copy, to %s: run the command with --cancel, and then again", listOf(grown))
	}
	return records, nil
}
