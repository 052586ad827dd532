package quorum

// Leader handover
//
// A leader that is replaced while it appends has records that its successor lacks. Those with acks=1 are lost. Those with acks=all fail
// although some survive, and a producer without idempotence writes them again. So the driver takes three steps for a batch that replaces a
// running leader:
//
//  1. It asks that leader to pause the partitions (partition/handover.go).
//  2. The leader responds once its ISR has all records, which also completes their produce requests. If that takes longer
//     than one round but can still succeed (worthRepeating), steps 1 and 2 are repeated.
//  3. The driver proposes the batch. When the old leader applies it, it redirects the producers that have been waiting.
//
// The invariants are:
//
//   - No cause is missed. The partitions are derived from the batch's events, not from its commands.
//   - After step 2, every batch with acks=1 or acks=all was either acknowledged and is on the successor, or was not appended. The successor
//     is in the controller's ISR, and the leader waits for every replica that may be in it (replication.Leader.CountToo).
//   - A handover only delays, and for a limited time. The batch is proposed unchanged whatever the leaders respond, and is in flight
//     meanwhile, as if the disk were slow. Commands keep their order (late_commands.go), and heartbeats are handled beside it.
//   - Nothing is stored. If the batch is never committed, the pause expires. If either node runs release 0.6.0, or the time runs out, the
//     leader changes as in Kafka.
//   - A batch that fences an active broker is not delayed, because the leaders may be waiting for that very broker. For the same
//     reason, the detection of a crash ends the wait, and an expired session ends it after the current round.

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/pause"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxHandoverWait is how long a leader waits for its followers in one round. Half a session timeout applies if that is less.
	maxHandoverWait = 2 * time.Second
	// maxHandoverRounds keeps the pause below the default request timeouts of producers.
	maxHandoverRounds = 4
	// handoverCommitTime and handoverTimePerEvent are how much longer its partitions stay paused, for the batch to be committed and applied.
	handoverCommitTime   = 3 * time.Second
	handoverTimePerEvent = 200 * time.Microsecond
	// handoverMargin and handoverRoundTrips allow for connecting to a leader, and for its response.
	handoverMargin     = 500 * time.Millisecond
	handoverRoundTrips = 6
)

// handovers are the planned leader changes of one batch.
type handovers struct {
	byLeader   map[int32][]handover.Partition // by the broker that is about to lose their leadership
	successors map[int32]bool
}

// plannedHandovers returns the leaderships that running brokers lose through events, which turn base into next. It omits internal topics,
// because the clients of coordinators can safely retry.
func plannedHandovers(base, next *controller.Image, events []controller.Event) handovers {
	planned := handovers{byLeader: map[int32][]handover.Partition{}, successors: map[int32]bool{}}
	for _, event := range events {
		switch e := event.(type) {
		case *controller.BrokerChanged:
			if e.Fenced && base.Active(e.ID) {
				return handovers{}
			}
		case *controller.PartitionChanged:
			id := kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID}
			old, existed := base.Partition(id)
			topic, exists := next.TopicByID(e.Topic)
			if !existed || !exists || topic.Internal || topic.Partitions[id.Partition].Leader == old.Leader || !keepsRunning(base, next, old.Leader) {
				continue
			}
			if successor := topic.Partitions[id.Partition].Leader; next.Active(successor) {
				planned.successors[successor] = true
			}
			planned.byLeader[old.Leader] = append(planned.byLeader[old.Leader], handover.Partition{
				Topic: e.Topic[:], Partition: int32(id.Partition), LeaderEpoch: int32(old.LeaderEpoch),
			})
		}
	}
	return planned
}

// keepsRunning reports whether a broker serves in base and has not restarted in next. It may be fenced there: that is the last step of a
// controlled shutdown, which ends its leadership of the partitions without another replica.
func keepsRunning(base, next *controller.Image, id int32) bool {
	before, existed := base.Broker(id)
	after, exists := next.Broker(id)
	return existed && exists && !before.Fenced && before.Epoch == after.Epoch
}

var (
	errCatchingUp   = errors.New("still catching up")
	errLagging      = errors.New("not caught up")
	errBrokerFailed = errors.New("a broker has failed meanwhile")
)

// await performs steps 1 and 2. It returns false if the quorum is closing.
func (h handovers) await(q *Quorum, events int) bool {
	err := h.round(q, events)
	for rounds := 1; rounds < maxHandoverRounds && h.worthRepeating(q, err) && q.driver.mayExtendHandover(); rounds++ {
		err = h.round(q, events)
	}
	if err == errClosed {
		return false
	}
	if err != nil {
		q.options.Logger.Warn("changing partition leaders without a complete handover", "error", err)
	}
	return true
}

// worthRepeating reports whether another round may save records, after one that has ended with err.
//
// A successor that sends no heartbeats may be frozen. If it were elected and then resumed, the other replicas would truncate the records
// that it lacks. So the wait lasts until it resumes and fetches them, or until its session expires and another replica takes its place.
func (h handovers) worthRepeating(q *Quorum, err error) bool {
	switch {
	case err == nil || err == errClosed || err == errBrokerFailed:
		return false
	case errors.Is(err, errCatchingUp) || pause.JustResumed(q.options.Env.Clock):
		return true
	case !errors.Is(err, errLagging):
		return false
	}
	now := pause.RunningTime(q.options.Env.Clock)
	for id := range h.successors {
		at, known := q.driver.lastHeartbeats.Load(id)
		if known && now.Sub(at.(time.Time)) >= handoverWait(q) {
			return true
		}
	}
	return false
}

func handoverWait(q *Quorum) time.Duration {
	return min(maxHandoverWait, q.options.Defaults.Session()/2)
}

// round sends the request to all leaders at once. Those that were ready in an earlier round extend their pause.
func (h handovers) round(q *Quorum, events int) error {
	wait := handoverWait(q)
	network := handoverMargin + handoverRoundTrips*q.RoundTrip()
	paused := wait + handoverCommitTime + time.Duration(events)*handoverTimePerEvent + 2*network
	deadline := time.Now().Add(wait + network)
	results := make(chan error, len(h.byLeader))
	for leader, partitions := range h.byLeader {
		req := handover.Request{WaitMillis: wait.Milliseconds(), PauseMillis: paused.Milliseconds(), Partitions: partitions}
		go func() { results <- requestHandover(q, leader, req, deadline) }()
	}
	expired := time.After(time.Until(deadline)) // CallBroker's timeout applies to each step of the handshake
	var failures error
	for pending := len(h.byLeader); pending > 0; pending-- {
		select {
		case err := <-results:
			failures = errors.Join(failures, err)
		case <-expired:
			return errors.Join(failures, fmt.Errorf("%d leaders did not respond: %w", pending, os.ErrDeadlineExceeded))
		case <-q.driver.crashed:
			return errBrokerFailed
		case <-q.closing:
			return errClosed
		}
	}
	return failures
}

// mayExtendHandover reports whether this node still leads, and no broker's fencing waits for the batch. Any goroutine may call it.
func (d *driver) mayExtendHandover() bool {
	q := d.q
	now := pause.RunningTime(q.options.Env.Clock)
	for id, at := range d.lastHeartbeats.Range {
		if q.LatestImage().Active(id.(int32)) && now.Sub(at.(time.Time)) > q.options.Defaults.Session() {
			return false
		}
	}
	return q.leader.isActiveController()
}

// interruptHandover is called for each command that has been queued. It ends the current wait if the command fences an active broker.
func (d *driver) interruptHandover(c controller.Command) {
	if fence, ok := c.(controller.FenceBroker); ok && d.q.LatestImage().Active(fence.ID) {
		select {
		case d.crashed <- struct{}{}:
		default:
		}
	}
}

// queueShutdown keeps a request for a controlled shutdown for the batch after a handover, and reports whether it did. A retry would have no
// place in a queue, so consecutive handovers could starve it.
func (d *driver) queueShutdown(c *call) bool {
	if h, ok := c.command.(controller.BrokerHeartbeat); !ok || !h.WantShutdown || !d.leading || !d.inFlight.handsOver {
		return false
	}
	select {
	case d.calls <- c:
		return true
	default:
		return false
	}
}

// requestHandover returns nil if the leader has paused the partitions, and its followers have all their records.
func requestHandover(q *Quorum, leader int32, req handover.Request, deadline time.Time) error {
	c, err := dialHandover(q, leader, time.Until(deadline))
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(deadline)
	body, err := json.Marshal(req)
	if err == nil {
		_, err = c.Write(body)
	}
	var resp handover.Response
	if err == nil {
		err = json.NewDecoder(io.LimitReader(c, 4096)).Decode(&resp)
	}
	switch {
	case err != nil:
		return fmt.Errorf("broker %d did not respond (it may have a stalled disk, or run an older release): %w", leader, err)
	case resp.CatchingUp:
		return fmt.Errorf("the followers of broker %d are %w in %d partitions", leader, errCatchingUp, resp.Lagging)
	case resp.Lagging > 0:
		return fmt.Errorf("the followers of broker %d have %w in %d partitions", leader, errLagging, resp.Lagging)
	}
	return nil
}

func dialHandover(q *Quorum, leader int32, timeout time.Duration) (net.Conn, error) {
	if leader != q.options.NodeID || q.options.ServeClient == nil {
		return q.CallBroker(leader, extension.LeaderHandover.Name, timeout)
	}
	clientEnd, serverEnd := net.Pipe()
	go q.options.ServeClient(serverEnd, extension.LeaderHandover.Name)
	return clientEnd, nil
}
