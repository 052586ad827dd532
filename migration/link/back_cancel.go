package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/link/wire"
)

// cancel serves `link back --cancel`. It needs the source only to restore its configs and offsets.
func (b *backRun) cancel(ctx context.Context, r *request) (any, error) {
	notes := []string{"this cluster accepts writes, and does not copy them to the source"}
	if b.record.Done {
		notes = append(notes, "warning: records that clients have written to the source since `link back` are late writes")
	}
	hasBegun := isGoingBack(&b.link) || b.record.Copying != "" || len(b.record.Relaxed) > 0
	if switchOf(&b.link) == nil {
		return commandResponse(r, "there is nothing to cancel, because the link has no switch to return from"), nil
	}
	if r.DryRun || !hasBegun {
		return commandResponse(r, notes...), nil
	}
	interrupted := b.isInterrupted()
	err := b.stop(ctx)
	var offsetsErr error
	if err == nil && interrupted {
		offsetsErr = b.restoreOffsets(ctx)
	}
	if err == nil && len(b.record.Relaxed) > 0 {
		err = wrapError("this cluster accepts writes, but the source's topic configs are not restored: repeat the command", b.restoreConfigs(ctx))
		if err == nil {
			err = b.update(ctx, b.forgetConfigs)
		}
	}
	notes = append(notes, "the source keeps the records that were copied, and another `link back`, with or without --copy, continues after them")
	return commandResponse(r, append(notes, b.notes...)...), errors.Join(offsetsErr, err)
}

// isInterrupted reports whether a return may have begun to set offsets, and has not finished.
func (b *backRun) isInterrupted() bool { return isGoingBack(&b.link) && !b.record.Done }

// restoreOffsets commits the offsets of topics that have stayed at the source, if a return has deleted their group there and was
// interrupted before it could commit them again (renew).
func (b *backRun) restoreOffsets(ctx context.Context) error {
	const remedy = "`link back` restores them"
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	local, localErr := b.readLocal(ctx, true)
	names := slices.Sorted(maps.Keys(local.consumers))
	entries, _, err := b.readGroupEntries(ctx, names)
	if unchecked := errors.Join(localErr, err); unchecked != nil {
		b.note("warning: if the return has deleted groups at the source, they may lack offsets of topics that stayed there (%s): %s", summary(lines(unchecked)), remedy)
	}
	var errs []error
	for i, entry := range entries {
		var record groupRecord
		if json.Unmarshal(entry.Value, &record) != nil || len(record.Kept) == 0 { // a group need not have a record
			continue
		}
		there, err := b.groupReader().readOffsets(ctx, names[i:i+1])
		if err == nil {
			err = b.writeOffsets(ctx, &backPlan{}, b.commit, names[i], without(record.Kept, there[names[i]]))
		}
		errs = append(errs, wrapError(fmt.Sprintf("group %s may lack offsets of topics that stayed at the source; %s", names[i], remedy), err))
	}
	return errors.Join(errs...)
}

// forgetConfigs keeps them if another command has begun to copy again.
func (b *backRun) forgetConfigs() {
	if !b.isCopying() {
		b.record.Relaxed = nil
	}
}

// stop ends the copying and the rejection of writes. The source's configs can be restored afterwards.
func (b *backRun) stop(ctx context.Context) error {
	err := b.update(ctx, func() { b.setPhase(wire.ReturnIdle) })
	if err == nil && len(b.record.Relaxed) > 0 {
		env.Sleep(ctx, b.Env.Clock, configDelay) // for the last batches
		err = b.reload()
	}
	if err == nil && b.isCopying() {
		return errors.New("another command has started the copy again")
	}
	return err
}

// abandon precedes the deletion of a link, which forgets the configs that it has replaced at the source. If it cannot restore them, it
// notes the commands that do.
func (b *backRun) abandon(ctx context.Context) error {
	interrupted := b.isInterrupted()
	if len(b.record.Relaxed) == 0 && !interrupted {
		return nil
	}
	err := b.stop(ctx)
	if err == nil && interrupted {
		err = b.restoreOffsets(ctx)
	}
	if err != nil || len(b.record.Relaxed) == 0 {
		return err
	}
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
