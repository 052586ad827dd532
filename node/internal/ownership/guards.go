package ownership

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Guards are the guards of all of a node's stores. The stores share the timeline, so one fork resolves a conflict in
// any of them.
type Guards []*Guard

// Conflict returns the first guard's conflict, or "".
func (gs Guards) Conflict() string {
	for _, g := range gs {
		if conflict := g.Conflict(); conflict != "" {
			return conflict
		}
	}
	return ""
}

// Fork calls Guard.Fork for each store. The first stale guard forks the timeline, and the later ones only revoke.
func (gs Guards) Fork(revoke bool) (forked controller.Timeline, err error) {
	err = kafkaproto.ErrInvalidRequest.With("this broker uses no object store")
	for _, g := range gs {
		if forked, err = g.Fork(revoke); err != nil && !errors.Is(err, errNoConflict) {
			break
		}
	}
	return forked, err
}
