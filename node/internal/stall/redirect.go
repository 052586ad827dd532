package stall

import (
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
)

// Redirect is the quorum as the broker's request handlers see it. It sends the clients of a stalled node to the new
// leaders.
//
// A stalled node cannot apply the metadata that moves its leaderships. Without Redirect, it would keep naming itself as
// the leader, respond to fetches without records, and never complete the requests that wait for the disk. So the
// withdrawal fetches the metadata into memory, and the broker responds from that copy and closes its connections.
type Redirect struct {
	*quorum.Quorum

	unapplied atomic.Pointer[controller.Image] // nil once the node has applied it
	handover  atomic.Bool
}

// Image returns the newest metadata, which the node may not have applied yet.
func (r *Redirect) Image() *controller.Image {
	unapplied := r.unapplied.Load() // loaded first, so that successive results never go back
	applied := r.Quorum.Image()
	if unapplied == nil {
		return applied
	}
	if unapplied.LastIndex() > applied.LastIndex() {
		return unapplied
	}
	r.unapplied.CompareAndSwap(unapplied, nil)
	return applied
}

// Unapplied reports whether Image is ahead of the node's partitions.
func (r *Redirect) Unapplied() bool { return r.unapplied.Load() != nil }

// TakeHandover reports whether the broker has handed over partitions since the last call, and resets that flag.
func (r *Redirect) TakeHandover() bool { return r.handover.Swap(false) }

func countLeaderships(image *controller.Image, broker int32) (n int) {
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Leader == broker {
				n++
			}
		}
	}
	return n
}
