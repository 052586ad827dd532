package broker

import "errors"

// stallAwareQuorum is a Quorum whose Image stays current while a stalled disk keeps the node from applying metadata.
type stallAwareQuorum interface {
	// Unapplied reports whether Image is ahead of the node's partitions, which may then wrongly consider themselves leaders.
	Unapplied() bool
	// TakeHandover reports whether the broker has handed over its partitions since the last call. All connections must
	// then be closed, because nothing else can end a request that is blocked on the disk, or the requests queued behind
	// it.
	TakeHandover() bool
}

var errDiskStalled = errors.New("the broker has handed over its partitions because a disk is stalled")

func hasUnappliedImage(q Quorum) bool {
	s, ok := q.(stallAwareQuorum)
	return ok && s.Unapplied()
}

func takeHandover(q Quorum) bool {
	s, ok := q.(stallAwareQuorum)
	return ok && s.TakeHandover()
}
