package quorum

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const statusTimeout = probeTimeout

// nodeStatus is the response to reqStatus, which any node serves without a leader.
type nodeStatus struct {
	Process   uint64      `json:"process"` // random for each start, never 0
	Log       logPosition `json:"log"`
	HasLeader bool        `json:"hasLeader"`
	// CallerAddress is the caller's address in the quorum's configuration.
	CallerAddress string `json:"callerAddress"`
	// CallerEpoch is the latest broker epoch in which the caller was unfenced, according to this node's log. It is set
	// only on request, and only while this node has no leader (rule 2 in vote_guard.go).
	CallerEpoch int64 `json:"callerEpoch"`
	// SilenceMillis is the time since this node's last contact with a leader of a term before LeaderTerm (predecessor.go).
	LeaderTerm    uint64 `json:"leaderTerm,omitempty"`
	SilenceMillis int64  `json:"silenceMs,omitempty"`
}

// logPosition identifies the last entry of a Raft log.
type logPosition struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// before reports whether the log that ends at p is less up to date than the other, by Raft's election rule. The term is
// compared first, because a longer log with an older last term may end with uncommitted entries of a deposed leader. So
// (6, 45) is before (7, 40).
func (p logPosition) before(other logPosition) bool {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index)) < 0
}

// statusOf requests the status of the server at exactly this address, on a new connection.
func (q *Quorum) statusOf(s raft.Server, withEpoch bool) (status nodeStatus, err error) {
	conn, _, err := q.stream.dialPeerAt(string(s.Address), string(s.ID), purposeRequest, probeTimeout)
	if err != nil {
		return status, err
	}
	l := newLink(conn)
	defer l.close()
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	return requestStatus(ctx, l, withEpoch, q.closing)
}

func requestStatus(ctx context.Context, l *link, withEpoch bool, abort <-chan struct{}) (status nodeStatus, err error) {
	var request []byte
	if withEpoch {
		request = []byte{1}
	}
	f, err := l.request(ctx, reqStatus, request, abort)
	if err != nil {
		return status, err
	}
	_, body, ok := f.splitIndex()
	if !ok || f.kind != respValue {
		return status, errUnknownOutcome
	}
	err = json.Unmarshal(body, &status)
	return status, err
}

func (s *inboundConn) status(f frame) frame {
	q := s.q
	status := nodeStatus{Process: q.options.process, Log: q.store.lastPosition()}
	_, _, status.HasLeader = q.Leader()
	if r := q.raft.Load(); r != nil {
		term, silence := q.transport.contacts.silence(r.CurrentTerm())
		status.LeaderTerm = term
		status.SilenceMillis = silence.Milliseconds()
	}
	if caller, ok := q.findMember(raft.ServerID(s.caller.serverID())); ok {
		status.CallerAddress = string(caller.Address)
	}
	if len(f.body) > 0 && !status.HasLeader {
		_, status.CallerEpoch = q.brokerEpochs(s.caller.NodeID)
	}
	if q.fatal.failed() {
		_ = s.conn.Close() // the log would look empty
	}
	body, err := json.Marshal(status)
	return responseFrame(f, 0, body, err)
}

// lastPosition returns the position of the last entry, or zero if the log is empty or the store has failed.
func (s *store) lastPosition() logPosition {
	var entry raft.Log
	if last, _ := s.LastIndex(); last == 0 || s.GetLog(last, &entry) != nil {
		return logPosition{}
	}
	return logPosition{entry.Term, entry.Index}
}

// brokerEpochs returns the latest epoch in which a broker has registered, and the latest in which it was unfenced. It
// reads the log backwards in addition to the image, because a restarted node applies no entries until it has a leader.
func (q *Quorum) brokerEpochs(broker int32) (registered, unfenced int64) {
	store := q.store
	var entry raft.Log
	for index, _ := store.LastIndex(); index > 0 && unfenced == 0 && store.GetLog(index, &entry) == nil; index-- {
		if entry.Type != raft.LogCommand {
			continue
		}
		batch, err := controller.DecodeBatch(entry.Data)
		if err != nil {
			continue // the FSM reports it
		}
		for _, e := range batch.Events {
			if r, ok := e.(*controller.BrokerRegistered); ok && r.Broker.ID == broker {
				registered = max(registered, r.Broker.Epoch)
			}
			if c, ok := e.(*controller.BrokerChanged); ok && c.ID == broker && !c.Fenced {
				unfenced = max(unfenced, c.Epoch)
			}
		}
	}
	if b, ok := q.fsm.image.Load().Broker(broker); ok {
		registered = max(registered, b.Epoch)
		if !b.Fenced {
			unfenced = max(unfenced, b.Epoch)
		}
	}
	return max(registered, unfenced), unfenced
}
