package stall

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
)

// Roles are the parts of a node that Withdraw acts on.
type Roles struct {
	NodeID         int32
	Quorum         *quorum.Quorum
	SessionTimeout time.Duration
	Defaults       controller.Defaults
	// BrokerEpoch returns false unless the node's broker has started and is not stopping.
	BrokerEpoch func() (int64, bool)
	Logger      *slog.Logger
	Retrying    func(operation string, err error, attrs ...any)
}

// Withdraw hands over the node's roles whenever a disk is stalled, until Close. It does not block.
//
// The active controller resigns. The broker requests a controlled shutdown but keeps running, so the controller moves its leaderships and
// removes it from the ISRs, except where no other replica can lead. It stays in that state until it registers again (MayReturn).
func (d *Detector) Withdraw(r Roles) {
	d.roles = r
	d.Redirect = &Redirect{Quorum: r.Quorum}
	w := &withdrawal{roles: r, detector: d, bypass: quorum.DiskBypass{Quorum: r.Quorum}}
	d.running.Go(w.run)
}

type withdrawal struct {
	roles       Roles
	detector    *Detector
	bypass      quorum.DiskBypass
	leaderships int // the partitions that the broker still led after the last handover of the current stall
}

func (w *withdrawal) run() {
	wasStalled := false
	for {
		select {
		case <-w.detector.ctx.Done():
			return
		case <-w.detector.slow:
		}
		stalls := w.detector.Stalls()
		stalled := len(stalls) > 0
		if !wasStalled {
			w.leaderships = math.MaxInt
		}
		if stalled {
			w.resign()
		}
		w.heartbeat(stalled)
		// Logging comes last, because the log file may be on the stalled disk.
		if stalled && !wasStalled {
			w.roles.Logger.Error("disk is stalled, handing over leaderships until it completes writes again", "dir", stalls[0].Path, "age", stalls[0].Age)
		} else if wasStalled && !stalled {
			w.roles.Logger.Info("disk completes writes again")
		}
		wasStalled = stalled
	}
}

// attempt returns the context for one request, whose timeout lets several attempts fit into a session. A request that
// times out may still be executed.
func (w *withdrawal) attempt() (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.detector.ctx, min(w.roles.SessionTimeout/3, time.Second)+2*w.roles.Quorum.RoundTrip())
}

func (w *withdrawal) resign() {
	ctx, cancel := w.attempt()
	defer cancel()
	if err := w.bypass.Resign(ctx); err != nil && w.detector.ctx.Err() == nil {
		w.roles.Retrying("stalled_disk_handover", err)
	}
}

// heartbeat sends a heartbeat that bypasses the disk. On a stalled node with other brokers, it requests a controlled
// shutdown.
//
// It also keeps the session alive, because the broker's regular heartbeats wait until it has applied the metadata,
// which needs the disk. Without it, a slow disk would get the broker fenced and unfenced repeatedly, and a stalled one
// would take offline the partitions of which it has the last in-sync replica.
func (w *withdrawal) heartbeat(stalled bool) {
	r := &w.roles
	epoch, serving := r.BrokerEpoch()
	overdue := r.Quorum.Lease().Sub(w.detector.clock.Now()) < r.SessionTimeout/2
	if !serving || !stalled && !overdue {
		return
	}
	ctx, cancel := w.attempt()
	defer cancel()
	leave := stalled && hasOtherBrokers(r.Quorum.LatestImage(), r.NodeID)
	err := w.bypass.Heartbeat(ctx, controller.BrokerHeartbeat{ID: r.NodeID, Epoch: epoch, WantShutdown: leave})
	if err == nil && leave {
		err = w.redirectClients()
	}
	if err != nil && leave && w.detector.ctx.Err() == nil {
		r.Retrying("stalled_disk_handover", err)
	}
}

// redirectClients publishes the metadata that has resulted from the withdrawal. It runs after every heartbeat, because
// a partition without another eligible leader may be handed over later.
func (w *withdrawal) redirectClients() error {
	ctx, cancel := context.WithTimeout(w.detector.ctx, w.roles.SessionTimeout/3+6*w.roles.Quorum.RoundTrip())
	defer cancel()
	redirect := w.detector.Redirect
	image, err := w.bypass.CatchUp(ctx, redirect.Image())
	redirect.unapplied.Store(image)
	if err != nil {
		return err
	}
	if n := countLeaderships(image, w.roles.NodeID); n < w.leaderships {
		w.leaderships = n
		redirect.handover.Store(true)
	}
	return nil
}

// hasOtherBrokers reports whether another broker is registered. It counts fenced brokers, because the image of a
// stalled node may be old.
func hasOtherBrokers(image *controller.Image, self int32) bool {
	for b := range image.Brokers() {
		if b.ID != self {
			return true
		}
	}
	return false
}
