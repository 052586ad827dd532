package store

import (
	"context"
	"errors"

	"github.com/streambus/streambus/admin/registry/internal/state"
)

// Decide returns the records of a change, or none if the image already has it. Its errors are of type *state.Error.
type Decide func(*state.Image) ([]state.Record, error)

// update is the state of one call of Update or UpdateOnce.
type update struct {
	*Store
	decide    Decide
	uncertain bool // an append has failed in a way that may still commit it
}

// Update commits an idempotent change, and retries until ctx ends. decide may run several times; its last result counts.
func (s *Store) Update(ctx context.Context, decide Decide) error {
	return (&update{Store: s, decide: decide}).run(ctx, true)
}

// UpdateOnce is Update for a change that must not be applied twice, such as deleting the latest version.
func (s *Store) UpdateOnce(ctx context.Context, decide Decide) error {
	return (&update{Store: s, decide: decide}).run(ctx, false)
}

func (u *update) run(ctx context.Context, idempotent bool) error {
	var cause error
	for {
		err := u.attempt(ctx)
		if err == nil {
			return nil
		}
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		_, rejected := errors.AsType[*state.Error](err)
		switch {
		case !rejected && (idempotent || !u.uncertain) && u.sleep(ctx, retryBackoff):
		case u.uncertain:
			return state.Timeout.With("The change was not confirmed, and may or may not have been applied: %v", cause)
		case rejected:
			return err
		default:
			return unavailable(cause)
		}
	}
}

// attempt decides before it queues, so that rejected and redundant changes never delay other writers.
func (u *update) attempt(ctx context.Context) error {
	base, err := u.catchUp(ctx)
	if err != nil {
		return err
	}
	records, err := u.decide(base.image)
	if err != nil || len(records) == 0 {
		return err
	}
	if !u.writer.LockContext(ctx) {
		return errors.New("timed out behind other changes")
	}
	defer u.writer.Unlock()
	topic, err := u.writableTopic(ctx)
	if err != nil {
		return err
	}
	if base.openTxn { // it has begun just before the adoption
		return errOpenTxn
	}
	if _, err := u.call(ctx, request{Op: opTakeTurn, At: position{Topic: topic}}); err != nil {
		return err
	}
	current, err := u.catchUp(ctx)
	if err == nil && current.image != base.image {
		records, err = u.decide(current.image)
	}
	if err != nil || len(records) == 0 {
		_, _ = u.call(u.ctx, request{Op: opAppend, At: position{Topic: topic}}) // otherwise the turn expires
		return err
	}
	resp, err := u.call(ctx, request{Op: opAppend, At: current.at, Records: records})
	if err != nil {
		u.uncertain = u.uncertain || resp.Appended
		return err
	}
	_, _ = u.catchUp(ctx) // for Cached; the change is committed in any case
	return nil
}
