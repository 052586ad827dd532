package quorum

// The driver's part of a leader handover: it carries the machine's requests to the partition leaders, and their choices back.
// controller/handover.go has the procedure.

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/system/pause"
)

const incompleteHandover = "changing partition leaders without a complete handover"

// requestHandover runs until the leader has chosen for all partitions, or has failed to.
func (d *driver) requestHandover(m *controller.Machine, req handover.Request) {
	q := d.q
	clock := q.options.Env.Clock
	x := handover.Begin(req, clock.Now(), q.options.Defaults.Session(), q.RoundTrip())
	err := q.exchangeHandover(x, func(r handover.Result) {
		if slices.ContainsFunc(r.Choices, func(c handover.Choice) bool { return c.LosesRecords }) {
			q.options.Logger.Warn(incompleteHandover, "broker", req.Leader, "error", "the followers have not caught up")
		}
		d.deliverHandover(m, r)
	})
	if err == nil {
		return
	}
	retry := errors.Is(err, os.ErrDeadlineExceeded) && pause.JustResumed(clock) // the response may have been waiting in the socket
	failure := x.Failure(clock.Now(), retry)
	switch {
	case retry, q.stream.isClosing():
	case slices.ContainsFunc(failure.Choices, func(c handover.Choice) bool { return !req.Partitions[c.Index].Optional }):
		q.options.Logger.Warn(incompleteHandover, "broker", req.Leader, "error", err)
	default:
		q.options.Logger.Info("partition leaders stay, because their handover has failed", "broker", req.Leader, "error", err)
	}
	d.deliverHandover(m, failure)
}

func (q *Quorum) exchangeHandover(x *handover.Exchange, deliver func(handover.Result)) error {
	deadline := time.Now().Add(x.Timeout)
	c, err := q.dialHandover(x.Request.Leader, x.Timeout/4)
	if err != nil {
		return err
	}
	defer c.Close()
	finished := make(chan struct{})
	defer close(finished)
	go func() {
		select {
		case <-q.closing:
			_ = c.Close()
		case <-finished:
		}
	}()
	_ = c.SetDeadline(deadline)
	return x.Run(c, deliver)
}

func (q *Quorum) dialHandover(leader int32, timeout time.Duration) (net.Conn, error) {
	if leader != q.options.NodeID {
		return q.CallBroker(leader, extension.LeaderHandover.Name, timeout)
	}
	clientEnd, serverEnd := net.Pipe()
	go q.options.ServeClient(serverEnd, extension.LeaderHandover.Name)
	return clientEnd, nil
}

var errMachineReplaced = errors.New("another state machine has taken over")

// deliverHandover passes a result to the machine that has asked for it, which keeps replies waiting until then. It does not wait.
func (d *driver) deliverHandover(m *controller.Machine, r handover.Result) {
	d.q.spawn(func() {
		for {
			c := newCall(controller.HandoverResult{Result: r})
			c.remote = true // does not wait for the watchers
			c.check = func() error {
				if d.machine != m {
					return errMachineReplaced
				}
				return nil
			}
			err := d.q.submitToDriver(context.Background(), c).err
			if err != errDiskFull || !d.q.stream.pause(time.Second) {
				return
			}
		}
	})
}
