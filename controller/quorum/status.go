package quorum

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const statusTimeout = probeTimeout

// nodeStatus is the response to askStatus, which needs no leader. It is zero for a node of an older release.
type nodeStatus struct {
	Process   uint64      `json:"process"` // random for each start, never 0
	Log       logPosition `json:"log"`
	HasLeader bool        `json:"hasLeader"`
	// CallerAddress is the caller's address in the quorum's configuration.
	CallerAddress string `json:"callerAddress"`
	// CallerEpoch is the latest broker epoch in which the caller has served, according to this node's log. It is set only on request.
	CallerEpoch int64 `json:"callerEpoch"`
}

// logPosition identifies the last entry of a raft log.
type logPosition struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func (p logPosition) before(other logPosition) bool {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index)) < 0
}

// statusOf asks the server at exactly this address.
func (q *Quorum) statusOf(s raft.Server, withEpoch bool) (status nodeStatus, err error) {
	conn, _, err := q.stream.callAt(string(s.Address), string(s.ID), purposeAsk, probeTimeout)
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
	f, err := l.ask(ctx, askStatus, request, abort)
	if _, body, ok := f.indexed(); err == nil && ok && f.kind == answerValue {
		err = json.Unmarshal(body, &status)
	}
	return status, err
}

func (s *served) status(f frame) frame {
	q := s.q
	status := nodeStatus{Process: q.options.process, Log: q.store.lastPosition()}
	_, _, status.HasLeader = q.Leader()
	if caller, ok := q.findMember(raft.ServerID(s.caller.serverID())); ok {
		status.CallerAddress = string(caller.Address)
	}
	if len(f.body) > 0 && !status.HasLeader {
		_, status.CallerEpoch = q.brokerEpochs(s.caller.NodeID)
	}
	body, err := json.Marshal(status)
	return answerFrame(f, 0, body, err)
}

// lastPosition is zero if the log has no entries.
func (s *store) lastPosition() logPosition {
	var entry raft.Log
	if last, _ := s.LastIndex(); last == 0 || s.GetLog(last, &entry) != nil {
		return logPosition{}
	}
	return logPosition{entry.Term, entry.Index}
}

// brokerEpochs returns the latest epochs in which a broker has registered and has been unfenced. It reads the log, because a node
// applies nothing until it has a leader.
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
