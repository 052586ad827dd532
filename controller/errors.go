package controller

import "errors"

// These errors are internal, and are never returned to Kafka clients.
var (
	// ErrUnreadable marks data that is corrupt, or was encoded by a newer release. A node that cannot decode a batch
	// must stop, because skipping it would make its image diverge from those of the other nodes.
	ErrUnreadable = errors.New("controller: unreadable events")
	// ErrMisfit marks events that are inconsistent with the image on which they are replayed. That is a bug, or the
	// image has diverged.
	ErrMisfit = errors.New("controller: events are inconsistent with the metadata image")
	// ErrStale marks a batch that every node ignores, because it comes from a deposed controller or is not based on the
	// latest image. None of its events were applied.
	ErrStale = errors.New("controller: stale batch")
	// ErrDiverged means that this node's metadata differs from another's. It accompanies ErrStale if a batch is based on
	// one that this node has not applied; either node may then be the wrong one. A node that stops with it has to be
	// started again, which reloads its metadata.
	ErrDiverged = errors.New("controller: metadata has diverged")
)
