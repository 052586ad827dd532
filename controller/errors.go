package controller

import "errors"

// Errors of this package that no Kafka client ever sees.
var (
	// ErrUnreadable marks bytes that are no batch of events, or one of a newer version. Skipping it would make this image
	// differ from the others', so whoever meets it must stop.
	ErrUnreadable = errors.New("controller: unreadable events")
	// ErrMisfit marks events that don't fit the image on which they are replayed. That is a bug, and the node must stop.
	ErrMisfit = errors.New("controller: events are inconsistent with the metadata image")
	// ErrStale marks a batch that every node ignores: a deposed controller decided it, or it was not decided on the last image. None of
	// its events were applied.
	ErrStale = errors.New("controller: stale batch")
)
