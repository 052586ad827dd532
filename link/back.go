package link

// `link back` returns a switched cluster to its former source. The command repeats one request, which works for a few
// seconds. Each request starts from the link's metadata, so any broker can continue after any failure:
//
//  1. Plan, and object to whatever would make the result incomplete (back_plan.go, back_losses.go).
//  2. Reject records and offset commits (controller.GoingBackDeadline), and end the open transactions.
//  3. Prepare the source: its topics and their configs (back_topics.go), and its open transactions.
//  4. Copy the records, and read them back (back_copy.go).
//  5. Set the groups' offsets, and read them back (back_groups.go).
//  6. Restore the source's configs, and record the end. Writes stay rejected.
//
// A stoppedError ends the command. The command retries after any other error.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/link/wire"
)

const (
	// A request copies for backPeriod. backTimeout is below the command line's default timeout.
	backPeriod  = 4 * time.Second
	backTimeout = 25 * time.Second
	// transactionGrace is how long a producer has to end its transaction, once its writes are rejected.
	transactionGrace = 3 * time.Second
)

// backRecord is the stored progress of `link back`. It outlives a cancellation, because the source keeps the copied records.
type backRecord struct {
	Done   bool                  `json:"done,omitempty"`
	Topics map[string]*topicCopy `json:"topics,omitempty"` // by this cluster's topic ID
	// Relaxed has the source's topic configs that the command has replaced, by topic. nil: the topic had no override.
	Relaxed map[string]map[string]*string `json:"relaxed,omitempty"`
}

type topicCopy struct {
	Name  string              `json:"name"`
	ID    string              `json:"id,omitempty"` // at the source
	Marks map[int32]*copyMark `json:"marks,omitempty"`
}

func isGoingBack(l *controller.Link) bool { return l.Deadline == controller.GoingBackDeadline }

func hasGoneBack(l *controller.Link) bool {
	record := storedOf(l).Progress.Back
	return isGoingBack(l) && record != nil && record.Done
}

// MayReturn reports whether `link back` can use a link. It cannot after a promotion, or after a switch by release 0.7.0.
func MayReturn(l *controller.Link) bool {
	record := switchOf(l)
	return l.Standby && !l.Paired && record != nil && record.Switched != nil
}

func goingBackError(l *controller.Link) error {
	if hasGoneBack(l) {
		return errors.New("`link back` is complete, and this cluster rejects writes: move the clients to the source, and stop this cluster")
	}
	return fmt.Errorf("this cluster rejects writes until `streambus link back %s --cancel`: to complete the return, repeat the command without that flag", l.Name)
}

// backRun is the state of one request.
type backRun struct {
	*source
	link     controller.Link // as last read or stored
	record   *backRecord
	switched *switchRecord
	waiver   waiver
	notes    []string
}

// back serves `link back`.
func (s *Service) back(ctx context.Context, r *request) (any, error) {
	l, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, backTimeout)
	defer cancel()
	b := &backRun{source: run.source, waiver: waiver{all: r.Force, topics: r.SkipDeletedIn}}
	b.load(l)
	switch {
	case r.Cancel:
		return b.cancel(ctx, r)
	case !l.Standby || l.Paired || b.switched == nil:
		return nil, fmt.Errorf("link %s has no way back: that needs an unpaired standby or forwarding link, after `link switch`", l.Name)
	case b.switched.Switched == nil:
		return nil, fmt.Errorf("link %s lacks the offsets of its switch, because a node of release 0.7.0 has performed or watched it", l.Name)
	case r.Continue && !isGoingBack(l):
		return nil, errors.New("the command was cancelled, and this cluster accepts writes")
	case hasGoneBack(l):
		return b.result(ctx, r)
	case r.DryRun || !isGoingBack(l):
		return b.begin(ctx, r)
	case !r.Continue: // the command retries only after its first response
		return &wire.LinkResponse{Unfinished: &wire.LinkUnfinished{Offsets: -1}}, nil
	}
	remaining, err := b.proceed(ctx)
	if _, stopped := errors.AsType[stoppedError](err); stopped {
		return nil, errors.New(summary(slices.Concat(lines(err), b.notes, lines(goingBackError(l)))))
	}
	// Even after the last step, so that the result has a whole request's time.
	return &wire.LinkResponse{Notes: b.notes, Unfinished: &wire.LinkUnfinished{Offsets: remaining, Waiting: summary(lines(err))}}, nil
}

func (b *backRun) load(l *controller.Link) {
	stored := storedOf(l).Progress
	b.link = *l
	b.switched = stored.Switch
	b.record = &backRecord{Topics: map[string]*topicCopy{}, Relaxed: map[string]map[string]*string{}}
	if stored.Back != nil {
		b.record.Done = stored.Back.Done
		maps.Copy(b.record.Topics, stored.Back.Topics)
		maps.Copy(b.record.Relaxed, stored.Back.Relaxed)
	}
}

// store fails if the link has changed since this request read it, for example by a cancellation or a concurrent request.
func (b *backRun) store(ctx context.Context) error {
	next := storedOf(&b.link)
	next.Progress.Switch = b.switched
	next.Progress.Back = b.record
	b.link.Settings = next.encode()
	err := b.alter(ctx, controller.AlterLink{Link: b.link})
	if err == nil {
		b.link.Version++
	}
	return err
}

// update changes the current version of the link, regardless of concurrent changes.
func (b *backRun) update(ctx context.Context, change func()) error {
	return b.retry(ctx, settleTimeout, func() error {
		l := b.Quorum.Image().Link(b.link.Name)
		if l == nil || switchOf(l) == nil {
			return fmt.Errorf("link %s was deleted", b.link.Name)
		}
		b.load(l)
		change()
		return b.store(ctx)
	})
}

func (b *backRun) note(format string, args ...any) {
	b.notes = append(b.notes, fmt.Sprintf(format, args...))
}

func (b *backRun) logStep(step string) {
	b.Logger.Debug("link back progressed", "link", b.link.Name, "step", step)
}

const offsetsDiffer = "clients must stop, and then restart with the source's address. The offsets of the copied records may differ there, " +
	"so offsets that an application stores itself become invalid"

// begin performs the checks of a dry run, and then rejects writes.
func (b *backRun) begin(ctx context.Context, r *request) (any, error) {
	err := b.retry(ctx, settleTimeout, func() error { // a node of release 0.7.0 would go on accepting writes
		return forEach(unfencedBrokers(b.Quorum.Image()), func(id int32) error {
			_, err := callNode[localState](ctx, b.source, id, opBackReport, request{})
			return err
		})
	})
	if err != nil {
		return nil, wrapError("every running broker must respond, with release 0.8.0 or later", err)
	}
	var p *backPlan
	err = b.retry(ctx, settleTimeout, func() (err error) {
		p, err = b.plan(ctx)
		if err == nil {
			err = b.rehearse(ctx, p)
		}
		return err
	})
	if err == nil {
		err = p.err()
	}
	if err != nil {
		return nil, err
	}
	if r.DryRun {
		commands, err := b.changeCommands(ctx)
		return commandResponse(r, slices.Concat(p.summary(), p.notes, []string{offsetsDiffer}, commands)...), err
	}
	err = b.update(ctx, func() {
		if !isGoingBack(&b.link) {
			b.link.Deadline = controller.GoingBackDeadline
			b.registerTopics(b.Quorum.Image())
		}
	})
	if err != nil {
		return nil, err
	}
	b.Logger.Warn("writes are rejected because of streambus link back", "link", b.link.Name)
	return &wire.LinkResponse{Unfinished: &wire.LinkUnfinished{Offsets: p.remaining()}}, nil
}

// proceed performs steps 1 to 6, or as much as fits into a request. It returns the number of offsets that remain, or -1.
func (b *backRun) proceed(ctx context.Context) (remaining int64, err error) {
	if err := b.endTransactions(ctx); err != nil {
		return -1, err
	}
	p, err := b.plan(ctx)
	if err != nil {
		return -1, err
	}
	if err := p.err(); err != nil {
		return -1, stoppedError{err}
	}
	b.notes = append(b.notes, p.notes...)
	if err := b.prepareSource(ctx, p); err != nil {
		return p.remaining(), err
	}
	if p.remaining() > 0 { // the next request checks both clusters again, before it sets any offset
		err := b.copyRecords(ctx, p)
		return p.remaining(), err
	}
	if err := b.setOffsets(ctx, p); err != nil {
		return 0, err
	}
	b.logStep("committed")
	if err := b.restoreConfigs(ctx); err != nil {
		return 0, err
	}
	b.record.Done = true
	b.record.Relaxed = nil
	return 0, b.store(ctx)
}

// result changes nothing, because groups may already be running at the source.
func (b *backRun) result(ctx context.Context, r *request) (any, error) {
	var records int64
	for _, t := range b.record.Topics {
		for _, m := range t.Marks {
			records += m.Records
		}
	}
	if err := b.checkUnchanged(ctx); err != nil {
		return nil, err
	}
	commands, err := b.changeCommands(ctx)
	if err != nil {
		return nil, wrapError("the source has all records and offsets, but the configs, ACLs and users could not be compared", err)
	}
	return commandResponse(r, slices.Concat([]string{
		fmt.Sprintf("the source has received %d records and the groups' offsets, and both are verified. This cluster rejects writes", records), offsetsDiffer,
	}, commands)...), nil
}

// checkUnchanged returns an error if a log has grown since its copy. A node of release 0.7.0 accepts writes.
func (b *backRun) checkUnchanged(ctx context.Context) error {
	var local *localCluster
	err := b.retry(ctx, settleTimeout, func() (err error) {
		local, err = b.readLocal(ctx, false)
		return err
	})
	if err != nil {
		return wrapError("the copy was complete, but this cluster cannot be checked for later writes, which needs release 0.8.0 on all brokers", err)
	}
	var grown []string
	for t := range local.image.Topics() {
		shared, copied := b.switched.Switched[t.ID.String()], cmp.Or(b.record.Topics[t.ID.String()], &topicCopy{})
		for i := range int32(len(t.Partitions)) {
			log := local.logs[topicPartition{t.Name, i}]
			next := max(log.Start, cmp.Or(copied.Marks[i], &copyMark{}).Next)
			if int(i) < len(shared) {
				next = max(next, shared[i].End)
			}
			if returns(t) && log.End > next {
				grown = append(grown, log.topicPartition.String())
			}
		}
	}
	if len(grown) > 0 {
		return fmt.Errorf("records were written here after the copy, to %s: run the command with --cancel, and then again", listOf(grown))
	}
	return nil
}

// cancel needs the source only to restore its configs.
func (b *backRun) cancel(ctx context.Context, r *request) (any, error) {
	notes := []string{"this cluster accepts writes"}
	if b.record.Done {
		notes = append(notes, "warning: records that clients have written to the source since `link back` are late writes")
	}
	if r.DryRun || !isGoingBack(&b.link) && len(b.record.Relaxed) == 0 {
		return commandResponse(r, notes...), nil
	}
	err := b.update(ctx, func() {
		b.link.Deadline = 0
		b.record.Done = false
	})
	if err == nil && len(b.record.Relaxed) > 0 {
		env.Sleep(ctx, b.Env.Clock, configDelay) // for the last batches of a running command
		err = wrapError("this cluster accepts writes, but the source's topic configs are not restored: repeat the command", b.restoreConfigs(ctx))
		if err == nil {
			err = b.update(ctx, func() { b.record.Relaxed = nil })
		}
	}
	return commandResponse(r, append(notes, "the source keeps the records that were copied, and another `link back` continues after them")...), err
}

// abandon precedes the deletion of a link, which forgets the configs that an unfinished return has replaced at the source. If it cannot
// restore them, it notes the commands that do.
func (b *backRun) abandon(ctx context.Context) error {
	if len(b.record.Relaxed) == 0 {
		return nil
	}
	err := b.update(ctx, func() { b.link.Deadline = 0 })
	if err != nil {
		return err
	}
	env.Sleep(ctx, b.Env.Clock, configDelay) // as in cancel
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	err = b.restoreConfigs(ctx)
	if err == nil {
		b.note("the return is cancelled, and the source's topic configs are restored")
		return nil
	}
	b.note("warning: the return is cancelled, but the source's topic configs are not restored (%s): run these commands", summary(lines(err)))
	for _, topic := range slices.Sorted(maps.Keys(b.record.Relaxed)) {
		for _, name := range slices.Sorted(maps.Keys(b.record.Relaxed[topic])) {
			change := "--delete-config " + name
			if value := b.record.Relaxed[topic][name]; value != nil {
				change = "--add-config " + name + "=" + *value
			}
			b.note(`kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --alter --entity-type topics --entity-name %s %s`, topic, change)
		}
	}
	return nil
}
