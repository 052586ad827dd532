package ownership

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Guards are those of all stores of a node. The stores share the timeline, so a conflict in either is resolved by one fork.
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

// Fork is Guard.Fork. The first stale guard forks the timeline, and the later ones only revoke.
func (gs Guards) Fork(revoke bool) (forked controller.Timeline, err error) {
	err = kafkaproto.ErrInvalidRequest.With("this broker uses no object store")
	for _, g := range gs {
		if forked, err = g.Fork(revoke); err != nil && !errors.Is(err, errNoConflict) {
			break
		}
	}
	return forked, err
}
